//! Planted faults that the naive models must detect.

use super::steps::steps;
use super::{model, txn};
use dtkv_checker::planted::assert_found;
use dtkv_node_base::planted::Mistake;

fn model_finds(mistake: Mistake) {
    assert_found(
        || mistake.plant(),
        &(steps(), 1usize..20),
        |(steps, take_every)| model::compare(&steps, take_every),
    );
}

#[test]
fn an_expiry_of_what_was_renewed_is_found() {
    model_finds(Mistake::ExpiryUnguarded);
}

#[test]
fn a_temporary_node_that_ends_early_is_found() {
    model_finds(Mistake::TtlEndsEarly);
}

#[test]
fn a_temporary_node_that_lives_for_ever_is_found() {
    model_finds(Mistake::TtlNeverEnds);
}

#[test]
fn an_expired_node_that_is_left_out_is_found() {
    model_finds(Mistake::DueSkipped);
}

#[test]
fn a_place_in_a_queue_that_is_lost_is_found() {
    model_finds(Mistake::QueuePlaceLost);
}

#[test]
fn a_lock_that_is_granted_twice_is_found() {
    model_finds(Mistake::LockGrantedTwice);
}

#[test]
fn a_fencing_token_that_goes_back_is_found() {
    model_finds(Mistake::TokenGoesBack);
}

#[test]
fn a_write_with_a_stale_fencing_token_is_found() {
    model_finds(Mistake::FencingIgnored);
}

#[test]
fn a_write_on_another_update_index_is_found() {
    model_finds(Mistake::IndexGuardIgnored);
}

#[test]
fn a_transaction_that_is_half_applied_is_found() {
    assert_found(|| Mistake::TxnNotUndone.plant(), &txn::course(), txn::compare);
}

#[test]
fn a_hold_that_a_request_to_wait_shortens_is_found() {
    model_finds(Mistake::HoldShortened);
}
