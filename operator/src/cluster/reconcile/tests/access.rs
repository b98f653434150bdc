//! RBAC permissions and CRDs that disappear and come back.

use super::*;
use tokio::time::{Instant, sleep};

#[tokio::test(start_paused = true)]
async fn clusters_are_looked_at_soon_after_they_can_be_read_again() {
    let (server, context) = made().await;
    let metrics = context.metrics.clone();
    let stop = CancellationToken::new();
    let is_refused = || {
        let text = String::from_utf8(metrics.render()).expect("text");
        text.contains("dtkv_operator_namespace_refused{namespace=\"shop\"} 1")
    };
    // After this many failures, the next attempt would be in a minute.
    for _ in 0..10 {
        context.backoff.failed("c-uid".to_owned());
    }
    server.refuse(Method::GET, "/namespaces/shop/");
    let controller =
        tokio::spawn(crate::controller::run(context.clone(), Some("shop".to_owned()), 1, stop.clone()));
    let refused = async {
        while !is_refused() {
            sleep(Duration::from_millis(20)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(60), refused).await.expect("is reported");

    server.remove::<Pod>("orders-1");
    server.refuse_nothing();
    let began = Instant::now();
    while server.get::<Pod>("orders-1").is_none() || is_refused() {
        // The watches of this server keep failing, and each failure delays all of them.
        assert!(began.elapsed() < Duration::from_secs(60), "still not looked at");
        sleep(Duration::from_millis(20)).await;
    }
    println!("looked at after {:?}", began.elapsed());
    stop.cancel();
    controller.await.expect("ends");
}
