//! Authorizes a plain watch for its keys, and again whenever the rules change while it runs.

use super::Plain;
use crate::access::{Need, Pass, Principal, Realm};
use bytes::Bytes;
use dtkv_node_base::failure::Failure;
use dtkv_node_base::ids::GroupId;
use dtkv_node_base::planted::{self, Mistake};

pub(super) struct Permit {
    pass: Pass,
    group: GroupId,
    realm: Realm,
    keys: Vec<Bytes>,
}

impl Permit {
    pub fn new(pass: Pass, request: &impl Plain) -> Result<Permit, Failure> {
        let permit = Permit {
            realm: pass.realm(request.group().0),
            pass,
            group: request.group(),
            keys: request.keys(),
        };
        permit.check().map(|()| permit)
    }

    pub fn principal(&self) -> Principal {
        self.pass.principal()
    }

    fn check(&self) -> Result<(), Failure> {
        self.keys.iter().try_for_each(|key| self.pass.require(self.group.0, Need::Read(key)))
    }

    fn renew(&mut self) -> Result<(), Failure> {
        let realm = std::mem::replace(&mut self.realm, self.pass.realm(self.group.0));
        if (self.pass.renew()? || realm != self.realm) && !planted::has(Mistake::WatchNotJudgedAgain) {
            self.check()
        } else {
            Ok(())
        }
    }

    /// Waits for a response, and fails if the caller loses its right first.
    pub async fn during<T>(&mut self, next: impl Future<Output = Result<T, Failure>>) -> Result<T, Failure> {
        let mut next = std::pin::pin!(next);
        loop {
            tokio::select! {
                biased;
                response = &mut next => return self.renew().and(response),
                () = self.pass.outdated() => self.renew()?,
            }
        }
    }
}
