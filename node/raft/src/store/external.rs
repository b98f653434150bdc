//! Addresses for clients outside the network of the nodes. An administrator or the operator sets them all at
//! once; nodes do not learn them from each other.

use crate::store::admin::io_failure;
use crate::store::{Store, records};
use dtkv_contract::v1;
use dtkv_node_base::config::is_host_and_port;
use dtkv_node_base::failure::Failure;
use dtkv_node_base::ids::NodeId;
use dtkv_node_base::storage_v1 as pb;
use dtkv_node_engine::Engine;
use parking_lot::RwLock;
use std::collections::BTreeMap;
use std::io;

/// Maximum number of addresses.
const ADDRESSES_MAX: usize = 1_000;
/// The longest host name, a colon and a port.
const ADDRESS_BYTES_MAX: usize = 253 + 6;

type Addresses = BTreeMap<NodeId, String>;

/// The addresses, in memory and on disk.
#[derive(Default)]
pub(super) struct ExternalAddresses {
    known: RwLock<Addresses>,
    /// Held while a change is written to disk.
    saving: tokio::sync::Mutex<()>,
}

impl ExternalAddresses {
    /// Loads the stored addresses.
    pub(super) fn load(&self, engine: &Engine) -> io::Result<()> {
        let record = records::external_addresses(engine)?;
        *self.known.write() =
            record.addresses.into_iter().map(|one| (NodeId(one.node_id), one.address)).collect();
        Ok(())
    }

    /// Makes `wanted` durable if it differs from the known addresses. Returns whether it did.
    async fn save(&self, engine: &Engine, wanted: Addresses) -> io::Result<bool> {
        let _saving = self.saving.lock().await;
        if *self.known.read() == wanted {
            return Ok(false);
        }
        let addresses = wanted
            .iter()
            .map(|(id, address)| pb::ExternalAddress { node_id: id.0, address: address.clone() });
        let record = pb::ExternalAddresses { addresses: addresses.collect() };
        engine.write(vec![records::external_addresses_op(&record)]).await?;
        *self.known.write() = wanted;
        Ok(true)
    }
}

impl Store {
    /// Address of a node for clients outside; `None` if it is not known.
    pub fn external_address(&self, node: NodeId) -> Option<String> {
        self.0.external.known.read().get(&node).cloned()
    }

    /// All external addresses.
    pub fn list_external_addresses(&self) -> v1::ListExternalAddressesResponse {
        let known = self.0.external.known.read();
        let address = |(id, address): (&NodeId, &String)| v1::ExternalAddress {
            node_id: id.0,
            address: address.clone(),
        };
        v1::ListExternalAddressesResponse { addresses: known.iter().map(address).collect() }
    }

    /// Replaces all external addresses.
    ///
    /// # Errors
    /// PRECONDITION for an old epoch, INVALID_ARGUMENT for an invalid address.
    pub async fn set_external_addresses(
        &self,
        request: v1::SetExternalAddressesRequest,
    ) -> Result<v1::SetExternalAddressesResponse, Failure> {
        let wanted = checked(request.addresses).map_err(Failure::invalid)?;
        self.check_epoch(request.epoch).await?;
        let changed = self.0.external.save(&self.0.engine, wanted).await.map_err(io_failure)?;
        Ok(v1::SetExternalAddressesResponse { changed })
    }
}

fn checked(addresses: Vec<v1::ExternalAddress>) -> Result<Addresses, String> {
    if addresses.len() > ADDRESSES_MAX {
        return Err(format!(
            "{} external addresses are too many: set at most {ADDRESSES_MAX}",
            addresses.len()
        ));
    }
    let mut all = Addresses::new();
    for v1::ExternalAddress { node_id, address } in addresses {
        let node = NodeId(node_id);
        if node_id == 0 {
            return Err(format!("the external address {address:?} needs a node id, which is 1 or more"));
        }
        if address.len() > ADDRESS_BYTES_MAX || !is_host_and_port(&address) {
            return Err(format!("the external address of {node} must be HOST:PORT, is {address:?}"));
        }
        if all.insert(node, address).is_some() {
            return Err(format!("{node} has two external addresses: set one"));
        }
    }
    Ok(all)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn set(addresses: &[(u64, &str)]) -> Result<Addresses, String> {
        let address = |(node_id, address): &(u64, &str)| v1::ExternalAddress {
            node_id: *node_id,
            address: (*address).into(),
        };
        checked(addresses.iter().map(address).collect())
    }

    #[test]
    fn each_node_has_one_address_that_can_be_one() {
        let good = set(&[(2, "[2001:db8::2]:9334"), (1, "n1.example.com:443")]).expect("valid");
        assert_eq!(good.get(&NodeId(1)).map(String::as_str), Some("n1.example.com:443"));
        assert_eq!(set(&[]), Ok(Addresses::new()), "none is fine");
        for (bad, expected) in [
            (&[(0, "a:1")][..], "needs a node id"),
            (&[(3, "nowhere")], "external address of n3 must be HOST:PORT, is \"nowhere\""),
            (&[(3, "a:1"), (3, "b:1")], "n3 has two"),
            (&[(3, &format!("{}:1", "a".repeat(300)))], "must be HOST:PORT"),
            (&[(3, "a:1"); ADDRESSES_MAX + 1], "1001 external addresses are too many"),
        ] {
            let refused = set(bad).expect_err(expected);
            assert!(refused.contains(expected), "{refused}");
        }
    }
}
