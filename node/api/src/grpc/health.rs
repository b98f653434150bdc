//! The standard health service. `""` and `dtkv.v1.Kv` are serving unless another node would serve better, `group/7`
//! if this group is, and `dtkv.v1.Admin` always.

use crate::service::Service;
use dtkv_contract::v1::failure::Reason;
use dtkv_node_base::ids::GroupId;
use std::pin::Pin;
use std::time::Duration;
use tokio_stream::wrappers::IntervalStream;
use tokio_stream::{Stream, StreamExt};
use tonic::{Request, Response, Status};
use tonic_health::pb::health_check_response::ServingStatus;
use tonic_health::pb::health_server::Health;
use tonic_health::pb::{HealthCheckRequest, HealthCheckResponse};

/// How often the status is checked for clients that watch it.
const WATCH_INTERVAL: Duration = Duration::from_millis(250);

fn response(status: ServingStatus) -> HealthCheckResponse {
    HealthCheckResponse { status: status.into() }
}

#[tonic::async_trait]
impl Health for Service {
    async fn check(
        &self,
        request: Request<HealthCheckRequest>,
    ) -> Result<Response<HealthCheckResponse>, Status> {
        let service = request.into_inner().service;
        match self.serving(&service) {
            ServingStatus::ServiceUnknown => Err(Status::not_found(format!(
                "unknown service {service:?}; use \"\", dtkv.v1.Kv, dtkv.v1.Admin or group/ID"
            ))),
            status => Ok(Response::new(response(status))),
        }
    }

    type WatchStream = Pin<Box<dyn Stream<Item = Result<HealthCheckResponse, Status>> + Send>>;

    async fn watch(
        &self,
        request: Request<HealthCheckRequest>,
    ) -> Result<Response<Self::WatchStream>, Status> {
        let service = self.clone();
        let name = request.into_inner().service;
        let stop = self.0.stop.clone();
        let mut last = None;
        let changes = IntervalStream::new(tokio::time::interval(WATCH_INTERVAL))
            .map(move |_| service.serving(&name))
            .filter(move |status| last.replace(*status) != Some(*status))
            .map(|status| Ok(response(status)));
        let until_stop = futures::StreamExt::take_until(changes, stop.cancelled_owned());
        Ok(Response::new(Box::pin(until_stop)))
    }
}

impl Service {
    fn serving(&self, service: &str) -> ServingStatus {
        let of = |is_serving| if is_serving { ServingStatus::Serving } else { ServingStatus::NotServing };
        match service {
            "" | "dtkv.v1.Kv" => of(self.is_serving()),
            "dtkv.v1.Admin" => ServingStatus::Serving,
            _ => match service.strip_prefix("group/").and_then(|id| id.parse().ok()) {
                Some(id) => match self.0.store.group(GroupId(id)) {
                    Ok(group) => of(group.is_ready()),
                    Err(failure) if failure.reason == Reason::GroupNotFound => ServingStatus::ServiceUnknown,
                    // The replica is on this node but cannot be opened.
                    Err(_) => ServingStatus::NotServing,
                },
                None => ServingStatus::ServiceUnknown,
            },
        }
    }
}
