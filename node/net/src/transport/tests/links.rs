//! The report of links.

use super::*;

#[tokio::test]
async fn a_quiet_link_has_no_answer_overdue_and_a_broken_one_says_why() {
    let (a, b) = pair().await;
    a.reach(b.id()).await;
    let link = || a.transport.links().remove(0);
    let append = a.transport.0.watch(b.id()).append.clone();
    // Without pings, the silence of the append lane would only grow.
    let mut before = Duration::ZERO;
    eventually("a pong", || {
        let has_shrunk = append.silence() + Duration::from_millis(500) < before;
        before = append.silence();
        ready(has_shrunk && link().connected)
    })
    .await;

    let address = b.stop().await;
    eventually("a broken link", || ready(link().failure.contains(&address) && !link().connected)).await;
    a.stop().await;
}
