use super::*;
use http::{Method, Request, Response, StatusCode};
use kube::client::Body;
use parking_lot::Mutex;
use std::sync::Arc;

fn spec(holder: &str) -> LeaseSpec {
    LeaseSpec {
        holder_identity: Some(holder.to_owned()),
        lease_duration_seconds: Some(15),
        ..LeaseSpec::default()
    }
}

#[test]
fn lease_is_free_once_it_did_not_change_for_its_duration() {
    let cases = [
        (None, 0, Verdict::Absent),
        (Some(spec("me")), 0, Verdict::Mine),
        (Some(spec("me")), 1_000, Verdict::Mine),
        (Some(spec("other")), 14, Verdict::Held { by: "other".to_owned() }),
        (Some(spec("other")), 15, Verdict::Free),
        (Some(spec("")), 0, Verdict::Free),
        (Some(LeaseSpec::default()), 0, Verdict::Free),
    ];
    for (lease, seconds, expected) in cases {
        let verdict = evaluate(lease.as_ref(), Duration::from_secs(seconds), "me");
        assert_eq!(verdict, expected, "{lease:?} unchanged for {seconds} s");
    }
}

/// An API server with one Lease that checks versions like a real one.
#[derive(Clone, Default)]
struct Server(Arc<Mutex<State>>);

#[derive(Default)]
struct State {
    lease: Option<Lease>,
    version: u64,
    is_cut_off: bool,
    /// Writes that succeed but whose response is lost.
    answers_to_lose: u32,
}

impl Server {
    fn client(&self) -> Client {
        let server = self.clone();
        let service = tower::service_fn(move |request| {
            let server = server.clone();
            async move { server.answer(request).await }
        });
        Client::new(service, "default")
    }

    async fn answer(&self, request: Request<Body>) -> Result<Response<Body>, std::io::Error> {
        let method = request.method().clone();
        let body = request.into_body().collect_bytes().await.map_err(std::io::Error::other)?;
        let (code, answer, is_lost) = {
            let mut state = self.0.lock();
            if state.is_cut_off { (None, None, true) } else { state.handle(&method, &body) }
        };
        if is_lost {
            std::future::pending::<()>().await;
        }
        let answer = serde_json::to_vec(&answer).map_err(std::io::Error::other)?;
        let mut response = Response::new(Body::from(answer));
        *response.status_mut() = code.unwrap_or(StatusCode::OK);
        Ok(response)
    }

    fn holder(&self) -> Option<String> {
        self.0.lock().lease.as_ref()?.spec.as_ref()?.holder_identity.clone()
    }

    /// A candidate with a Lease that expires only if the test wants it.
    fn election(&self, identity: &str) -> Election {
        let options = Options {
            duration: Duration::from_secs(300),
            renew_deadline: Duration::from_secs(200),
            retry: Duration::from_millis(10),
            call_timeout: Duration::from_millis(300),
            ..Options::new("ns", "operator", identity)
        };
        Election::new(self.client(), options)
    }

    fn change(&self, change: impl FnOnce(&mut LeaseSpec)) {
        let mut state = self.0.lock();
        state.version += 1;
        let version = state.version.to_string();
        let lease = state.lease.as_mut().expect("there is one");
        lease.metadata.resource_version = Some(version);
        change(lease.spec.get_or_insert_default());
    }
}

type Handled = (Option<StatusCode>, Option<serde_json::Value>, bool);

impl State {
    fn handle(&mut self, method: &Method, body: &[u8]) -> Handled {
        let sent: Option<Lease> = serde_json::from_slice(body).ok();
        let version = |lease: &Option<Lease>| lease.as_ref()?.metadata.resource_version.clone();
        match (method, sent) {
            (&Method::GET, _) => match &self.lease {
                Some(lease) => (None, serde_json::to_value(lease).ok(), false),
                None => refusal(StatusCode::NOT_FOUND, "NotFound"),
            },
            (&Method::POST, Some(_)) if self.lease.is_some() => {
                refusal(StatusCode::CONFLICT, "AlreadyExists")
            }
            (&Method::PUT, sent) if version(&sent) != version(&self.lease) => {
                refusal(StatusCode::CONFLICT, "Conflict")
            }
            (_, Some(mut lease)) => {
                self.version += 1;
                lease.metadata.resource_version = Some(self.version.to_string());
                self.lease = Some(lease.clone());
                let is_lost = self.answers_to_lose > 0;
                self.answers_to_lose = self.answers_to_lose.saturating_sub(1);
                (None, serde_json::to_value(lease).ok(), is_lost)
            }
            (_, None) => refusal(StatusCode::BAD_REQUEST, "BadRequest"),
        }
    }
}

fn refusal(code: StatusCode, reason: &str) -> Handled {
    let status = serde_json::json!({"kind": "Status", "apiVersion": "v1", "metadata": {}, "status": "Failure",
        "message": reason, "reason": reason, "code": code.as_u16()});
    (Some(code), Some(status), false)
}

/// Keeps the Lease for this many renewals.
async fn keep_for(election: &mut Election, renewals: u32) -> Result<(), Lost> {
    let (sender, mut receiver) = tokio::sync::mpsc::unbounded_channel();
    let count = async {
        for _ in 0..renewals {
            receiver.recv().await;
        }
    };
    tokio::select! {
        lost = election.renew_until_lost(move || { let _ = sender.send(()); }) => Err(lost),
        () = count => Ok(()),
    }
}

#[tokio::test(start_paused = true)]
async fn one_of_two_candidates_wins_and_the_other_waits_until_it_is_released() {
    let server = Server::default();
    let mut a = server.election("a");
    let mut b = server.election("b");
    a.acquire().await;
    assert_eq!(server.holder().as_deref(), Some("a"));
    let standby = tokio::spawn(async move { b.acquire().await });
    assert_eq!(keep_for(&mut a, 20).await, Ok(()));
    assert!(!standby.is_finished());
    a.release().await;
    standby.await.expect("wins");
    assert_eq!(server.holder().as_deref(), Some("b"));
}

#[tokio::test(start_paused = true)]
async fn lease_of_a_holder_that_vanished_is_taken_once_it_did_not_change_for_its_duration() {
    let server = Server::default();
    server.election("a").acquire().await;
    server.change(|spec| spec.lease_duration_seconds = Some(1));
    let begun = Instant::now();
    server.election("b").acquire().await;
    assert!(begun.elapsed() >= Duration::from_secs(1), "{:?}", begun.elapsed());
    let transitions = server.0.lock().lease.as_ref().and_then(|l| l.spec.as_ref()?.lease_transitions);
    assert_eq!(transitions, Some(1));
}

#[tokio::test(start_paused = true)]
async fn holder_stops_when_the_server_is_away_for_the_renew_deadline() {
    let server = Server::default();
    let mut a = server.election("a");
    a.options.renew_deadline = Duration::from_millis(700);
    a.acquire().await;
    server.0.lock().is_cut_off = true;
    assert_eq!(a.renew_until_lost(|| {}).await, Lost::DeadlinePassed(Duration::from_millis(700)));
}

#[tokio::test(start_paused = true)]
async fn holder_notices_that_the_lease_was_taken() {
    let server = Server::default();
    let mut a = server.election("a");
    a.acquire().await;
    // While the holder was suspended, another process took the Lease.
    server.change(|spec| spec.holder_identity = Some("b".to_owned()));
    assert_eq!(a.renew_until_lost(|| {}).await, Lost::TakenBy("b".to_owned()));
    assert_eq!(server.holder().as_deref(), Some("b"));
}

#[tokio::test(start_paused = true)]
async fn lost_answer_to_a_renewal_does_not_cost_the_lease() {
    let server = Server::default();
    let mut a = server.election("a");
    a.acquire().await;
    server.0.lock().answers_to_lose = 1;
    assert_eq!(keep_for(&mut a, 5).await, Ok(()));
    assert_eq!(server.0.lock().answers_to_lose, 0);
}

#[tokio::test(start_paused = true)]
async fn of_two_candidates_that_see_the_same_free_lease_one_wins() {
    let server = Server::default();
    let mut a = server.election("a");
    let mut b = server.election("b");
    let won = tokio::join!(a.attempt(), b.attempt());
    let winners = [&won.0, &won.1].into_iter().filter(|verdict| matches!(verdict, Ok(Verdict::Mine))).count();
    assert_eq!(winners, 1, "{won:?}");
}

#[tokio::test(start_paused = true)]
async fn deleted_lease_is_created_again_by_its_holder() {
    let server = Server::default();
    let mut a = server.election("a");
    a.acquire().await;
    server.0.lock().lease = None;
    assert_eq!(keep_for(&mut a, 2).await, Ok(()));
    assert_eq!(server.holder().as_deref(), Some("a"));
}
