//! The writer of a diary. Each write has a reason of its own, and each value is new unless a plan has copied it.

use super::diary::{Diary, Forget, KEPT_VALUE_BYTES, State, covers};
use super::reads::{REFUSALS, Reader};
use super::{Program, Shared};
use crate::plan::{Addition, log_uniform, pick};
use crate::time::{self, Ms};
use crate::trace::{self, conditions, require};
use bytes::Bytes;
use dtkv_client::history::SIZE_BYTES_MIN;
use dtkv_client::plan::{CopyOptions, Existing, Plan};
use dtkv_client::v1::Code;
use dtkv_client::v1::failure::Reason;
use dtkv_client::{Client, Error, Group, PutOptions, RemoveOptions, TxnOp};

/// The label of all writers.
pub(super) const AUTHOR: &str = "diarist";
/// Long enough that few outcomes stay unknown.
const TIMEOUT: Ms = 60_000;
const TTL: Ms = 3_000;
const RULE: &str = "a plan is written as a whole, or not at all";

const VALUES: [&str; 9] = ["a.0", "a.1", "a.2", "a.sub.0", "a.sub.1", "b.0", "b.1", "b.sub.0", "secret"];
const SUBTREES: [&str; 5] = ["a", "b", "a.sub", "a.0", "secret"];
/// Only the old values of these keys are erased, so no other key may have such a gap.
const FORGOTTEN: [&str; 2] = ["secret", "b.sub"];
/// The key for large values. It is outside all directories that get removed, so the history always keeps the values of
/// those removals.
const LARGE: &str = "large";
const TEMPORARY: &str = "temporary";

/// Another program in the same process, with the label of the writers.
pub(super) fn program_beside(program: &Program) -> Program {
    Program::new(program.records.clone(), Client::builder().label(AUTHOR).request_timeout(time::ms(TIMEOUT)))
}

pub(super) struct Writer {
    program: Program,
    group: Group,
    pub diary: Shared<Diary>,
    root: String,
}

fn new_value() -> Bytes {
    format!("{:016x}", rand::random::<u64>()).into()
}

fn remove_in(state: &mut State, dir: &str) {
    state.retain(|key, _| !covers(dir, key));
}

impl Writer {
    /// The program must come from [`program_beside`].
    pub fn new(program: &Program, keyspace: &str, diary: Shared<Diary>) -> Writer {
        let root = diary.borrow().root.clone();
        Writer { program: program.clone(), group: program.client.keyspace(keyspace), diary, root }
    }

    /// Performs one random operation. The diary must be open.
    pub async fn act(&self) {
        let choices = if self.state().is_empty() { 0..1 } else { 0..30 };
        let _ = match rand::random_range(choices) {
            0..8 => self.put(self.any(&VALUES), new_value()).await,
            8..13 => self.put_many().await,
            13..16 => self.remove(self.any(&SUBTREES)).await,
            16..18 => self.put_and_remove().await,
            18..21 => self.copy().await,
            21..25 => self.roll_back().await,
            25 if rand::random_bool(0.3) => self.remove_large().await,
            25 => self.put_large().await,
            26 => self.forget().await,
            27 => self.apply_outdated_plan().await,
            28 => self.fail_halfway().await,
            _ => self.put_temporary().await,
        };
    }

    fn any(&self, names: &[&str]) -> String {
        format!("{}.{}", self.root, pick(&mut rand::rng(), names))
    }

    fn state(&self) -> State {
        State::clone(&self.diary.borrow().present())
    }

    /// Also creates the directories above the key, up to the root.
    fn put_in(&self, state: &mut State, key: &str, value: Option<Bytes>) {
        let above = key.match_indices('.').map(|(at, _)| &key[..at]).filter(|dir| covers(&self.root, dir));
        state.extend(above.map(|dir| (dir.to_owned(), None)));
        state.insert(key.to_owned(), value);
    }

    /// Records a write that leads to `state`, and sends it with `send`, which returns its index. Returns `None` unless
    /// the write is acknowledged.
    async fn write(&self, state: State, send: impl AsyncFnOnce(Group) -> Result<u64, Error>) -> Option<()> {
        let reason = self.diary.borrow_mut().begin(state);
        let written = self.program.answered(&reason, send(self.group.clone().with_reason(&reason)).await);
        trace::print(trace::Detail::All, format_args!("{reason}: {written:?}"));
        match &written {
            Ok(index) => self.diary.borrow_mut().acknowledge(*index),
            Err(error) if error.is_definite() => drop(self.diary.borrow_mut().unsure.pop()),
            Err(_) => {}
        }
        written.ok().map(drop)
    }

    async fn put(&self, key: String, value: Bytes) -> Option<()> {
        let mut state = self.state();
        let options = PutOptions { create_parents: true, ..PutOptions::default() };
        self.put_in(&mut state, &key, Some(value.clone()));
        self.write(state, async |group| Ok(group.put_with(&key, &value, options).await?.index)).await
    }

    async fn put_large(&self) -> Option<()> {
        let bytes =
            log_uniform(&mut rand::rng(), KEPT_VALUE_BYTES as u64 / 2, SIZE_BYTES_MIN * 3 / 4) as usize;
        let value = new_value();
        self.put(self.any(&[LARGE]), value.repeat(bytes / value.len()).into()).await
    }

    /// Only a small history may refuse this, and none once the remove says that it is meant.
    async fn remove_large(&self) -> Option<()> {
        let mut state = self.state();
        let key = self.any(&[LARGE]);
        let options = RemoveOptions { recursive: true, ..RemoveOptions::default() };
        state.remove(&key)?;
        let remove = async |group: Group| match group.remove_with(&key, options).await {
            Err(error) if error.code() == Some(Code::Unrecoverable) => {
                let may_be_small = self.diary.borrow().limits.borrow().may_have_been_small(0);
                require!(may_be_small, REFUSALS, "the removal of {key}: {error}");
                Ok(group.remove_unrecoverable(&key, options).await?.index)
            }
            removed => Ok(removed?.index),
        };
        self.write(state, remove).await
    }

    /// Writes a batch, which may contain a key twice.
    async fn put_many(&self) -> Option<()> {
        let items = Vec::from_iter((0..rand::random_range(2..9)).map(|_| (self.any(&VALUES), new_value())));
        let mut state = self.state();
        let options = PutOptions { create_parents: true, ..PutOptions::default() };
        for (key, value) in &items {
            self.put_in(&mut state, key, Some(value.clone()));
        }
        self.write(state, async |group| Ok(group.batch_put_with(items, options).await?.index)).await
    }

    async fn remove(&self, key: String) -> Option<()> {
        let mut state = self.state();
        let options = RemoveOptions { recursive: true, ..RemoveOptions::default() };
        state.get(&key)?;
        remove_in(&mut state, &key);
        self.write(state, async |group| Ok(group.remove_with(&key, options).await?.index)).await
    }

    /// The transaction may remove what it has just created.
    async fn put_and_remove(&self) -> Option<()> {
        let mut state = self.state();
        let key = self.any(&VALUES);
        let value = new_value();
        let removed = self.any(&SUBTREES);
        state.get(&removed)?;
        self.put_in(&mut state, &key, Some(value.clone()));
        remove_in(&mut state, &removed);
        let put = TxnOp::put(&key, &value).create_parents();
        let remove = TxnOp::remove(&removed).recursive();
        self.write(state, async |group| Ok(group.txn().then(put).then(remove).commit().await?.index)).await
    }

    async fn plan_copy(&self, [from, to]: &[String; 2], is_move: bool) -> Option<Plan> {
        self.state().get(from)?;
        let options = CopyOptions::new(from, to).moving(is_move).if_existing(Existing::Replace);
        self.program.answered("the plan of a copy", self.group.plan_copy(&options).await).ok()
    }

    async fn copy(&self) -> Option<()> {
        let ends = pick(&mut rand::rng(), &[["a", "b"], ["b", "a"]]).map(|name| self.any(&[name]));
        let [from, to] = &ends;
        let is_move = rand::random();
        let mut state = self.state();
        let plan = self.plan_copy(&ends, is_move).await?;
        remove_in(&mut state, to);
        let mut rewritten = Vec::new();
        for (key, value) in self.state().into_iter().filter(|(key, _)| covers(from, key)) {
            let target = format!("{to}{}", &key[from.len()..]);
            // A move also writes the values that its target has already.
            rewritten.extend((is_move && value.is_some()).then(|| target.clone()));
            state.insert(target, value);
        }
        if is_move {
            remove_in(&mut state, from);
        }
        self.apply(&plan, state, &rewritten).await
    }

    async fn roll_back(&self) -> Option<()> {
        let key = if rand::random() { self.root.clone() } else { self.any(&["a", "b", "secret"]) };
        let (plan, index) =
            Reader::new(&self.program, self.group.clone(), &self.diary).plan_rollback(&key).await?;
        let (mut state, earlier) = (self.state(), self.diary.borrow().state_at(index));
        remove_in(&mut state, &key);
        state.extend(State::clone(&earlier).into_iter().filter(|(below, _)| covers(&key, below)));
        self.apply(&plan, state, &[]).await.inspect(|()| trace::count(conditions::ROLLED_BACK))
    }

    async fn apply(&self, plan: &Plan, state: State, rewritten: &[String]) -> Option<()> {
        require!(plan.is_empty() == (state == self.state()), RULE, "{plan:?} should lead to {state:?}");
        if plan.is_empty() {
            return None;
        }
        let send = async |group: Group| {
            self.diary.borrow_mut().record_rewritten(rewritten);
            group.apply(plan).await
        };
        self.write(state, send).await
    }

    async fn apply_outdated_plan(&self) -> Option<()> {
        let ends = ["a", "b"].map(|name| self.any(&[name]));
        let key = self.any(&["a.0", "a.sub.0", "b.0"]);
        self.state().get(&key)?;
        let plan = self.plan_copy(&ends, true).await?;
        self.put(key, new_value()).await?;
        self.expect_refusal(Code::CasMismatch, self.group.apply(&plan).await)
    }

    /// Sends a transaction whose second operation fails. The history must not show the first.
    async fn fail_halfway(&self) -> Option<()> {
        let first = TxnOp::put(self.any(&VALUES), new_value()).create_parents();
        let txn = self.group.txn().then(first).then(TxnOp::put(self.any(&["missing.key"]), "v"));
        self.expect_refusal(Code::ParentDirNotExists, txn.commit().await.map(|done| done.index))
    }

    fn expect_refusal(&self, code: Code, written: Result<u64, Error>) -> Option<()> {
        if written.as_ref().is_err_and(|error| error.code() == Some(code)) {
            return Some(());
        }
        let index = self.program.answered("a write that must fail", written).ok()?;
        trace::violation(RULE, format!("{} was written at {index}, in spite of {code:?}", self.root));
        None
    }

    /// Creates a temporary node, which must appear neither in the history nor in a plan.
    async fn put_temporary(&self) -> Option<()> {
        let put = self.group.put_temp(self.any(&[TEMPORARY]), new_value(), time::ms(TTL)).await;
        self.program.answered("a temporary node in a diary", put).ok().map(drop)
    }

    async fn forget(&self) -> Option<()> {
        let key = self.any(&FORGOTTEN);
        let began = time::now();
        let through = self.diary.borrow().last_index();
        let forget = Forget { key: key.clone(), certain_through: 0, possible_through: u64::MAX };
        self.diary.borrow_mut().forgets.push(forget.clone());
        let is_recursive = key.ends_with("sub") || rand::random();
        let count = match self.group.forget_history(&key, is_recursive).await {
            Err(error) if error.reason() == Reason::NoHistory => {
                let may_be_off = self.diary.borrow().limits.borrow().may_have_been_off(began);
                require!(may_be_off, super::reads::REFUSALS, "the forget of {key}: {error}");
                return None;
            }
            forgotten => self.program.answered("a forget", forgotten).ok()?,
        };
        if count > 0 {
            trace::count(conditions::FORGOTTEN);
        }
        // Unless the cluster was calm, an earlier attempt may still arrive, and erase later values.
        let is_plain = |addition: &Addition| matches!(addition, Addition::History | Addition::Splits);
        let is_calm = self.program.records.disturbed.get().calm_from() <= began
            && self.program.setup().additions.iter().all(is_plain);
        let possible_through = if is_calm { through } else { u64::MAX };
        *self.diary.borrow_mut().forgets.last_mut()? =
            Forget { certain_through: through, possible_through, ..forget };
        Some(())
    }
}
