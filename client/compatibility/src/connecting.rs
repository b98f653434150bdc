//! Connecting, and the options of a client.

use dtkv_client::{Client, ClientBuilder, Consistency, Error, Group};
use std::time::Duration;

/// One endpoint is enough, and text of any kind names it.
pub async fn connect(endpoints: Vec<String>) -> Result<Client, Error> {
    Client::connect([endpoints[0].as_str()]).await?;
    Client::connect(&endpoints).await?;
    let client = Client::connect(endpoints).await?;
    assert!(format!("{client:?}").starts_with("Client("));
    let group: Group = client.group(1);
    assert_eq!(group.id(), 1);
    Ok(client.clone())
}

/// A client with every option. `cluster_id` names the cluster of the endpoints.
pub async fn connect_with_options(endpoints: Vec<String>, cluster_id: String) -> Result<Client, Error> {
    let builder: ClientBuilder = Client::builder()
        .request_timeout(Duration::from_secs(20))
        .connect_timeout(Duration::from_secs(20))
        .consistency(Consistency::Linearizable)
        .client_id([7; 16])
        .exactly_once(true)
        .frame_ops_max(64)
        .small_frames_max(2)
        .in_flight_ops_max(1_000)
        .in_flight_bytes_max(16 << 20)
        .address_map([("node.example:9332", endpoints[0].as_str())])
        .cluster_id(cluster_id);
    let client = builder.clone().connect(["node.example:9332"]).await?;
    assert_eq!(client.client_id(), [7; 16]);
    assert_eq!(builder.connect(endpoints).await?.client_id(), [7; 16]);
    Ok(client)
}

#[cfg(test)]
mod tests {
    use super::*;
    use dtkv_client::ErrorKind;

    #[tokio::test]
    async fn endpoints_are_checked_before_anything_is_sent() {
        for endpoints in [vec![], vec!["no port"]] {
            let error = ClientBuilder::default().connect_lazily(endpoints).unwrap_err();
            assert_eq!(error.kind(), ErrorKind::InvalidRequest);
        }
    }

    #[tokio::test]
    async fn credentials_are_checked_before_anything_is_sent() {
        let builder =
            Client::builder().credentials("no such directory").credentials_interval(Duration::from_secs(1));
        let error = builder.clone().connect_lazily(["node.example:9332"]).unwrap_err();
        assert_eq!(error.kind(), ErrorKind::InvalidRequest);
        let client =
            builder.without_credentials().exact_client_id([7; 16]).connect_lazily(["node.example:9332"]);
        assert_eq!(client.unwrap().client_id(), [7; 16]);
    }

    #[tokio::test]
    async fn a_lazy_client_needs_no_node() {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let endpoint = listener.local_addr().unwrap().to_string();
        let client: Client = Client::builder().connect_lazily([endpoint]).unwrap();
        assert_ne!(client.client_id(), [0; 16]);
    }
}
