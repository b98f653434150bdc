//! Operations at a high rate: packed by the program, answered by a callback.

use dtkv_client::packed::{Kind, Op};
use dtkv_client::v1::Code;
use dtkv_client::{Error, Group, OpAnswer, OpResult};
use tokio::sync::mpsc;

/// Writes without waiting for answers, then reads.
pub async fn submit(group: Group) -> Result<(), Error> {
    const WRITES: usize = 100;
    let (sender, mut answers) = mpsc::unbounded_channel();
    for number in 0..WRITES {
        group.ready().await;
        let key = format!("k{number}");
        let sender = sender.clone();
        group.submit(
            &Op::new(Kind::Put, key.as_bytes(), b"value"),
            move |answer: Result<OpResult, Error>| {
                // Received below.
                let _ = sender.send(answer);
            },
        );
    }
    for _ in 0..WRITES {
        let answer = answers.recv().await.expect("each is answered once")?;
        assert_eq!((answer.code(), answer.index > 0), (Code::Success, true));
    }
    let OpResult { index, lag_ms, answer } = group.call(&Op::new(Kind::Get, b"k0", b"")).await?;
    assert!(index > 0 && lag_ms.is_none());
    let OpAnswer::Node(node) = answer else { panic!("{answer:?}") };
    assert_eq!(node.value.as_deref(), Some(&b"value"[..]));
    Ok(())
}
