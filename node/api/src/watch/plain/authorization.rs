//! Authorizes a plain watch for its keys, and again whenever the rules change while it runs.

use super::PlainWatch;
use crate::access::{AuthContext, Need, Principal, Realm};
use bytes::Bytes;
use dtkv_node_base::failure::Failure;
use dtkv_node_base::ids::GroupId;
use dtkv_node_base::planted::{self, Mistake};

pub(super) struct WatchAuth {
    auth: AuthContext,
    group: GroupId,
    realm: Realm,
    keys: Vec<Bytes>,
}

impl WatchAuth {
    pub fn new(auth: AuthContext, request: &impl PlainWatch) -> Result<WatchAuth, Failure> {
        let authorization = WatchAuth {
            realm: auth.realm(request.group().0),
            auth,
            group: request.group(),
            keys: request.keys(),
        };
        authorization.check().map(|()| authorization)
    }

    pub fn principal(&self) -> Principal {
        self.auth.principal()
    }

    fn check(&self) -> Result<(), Failure> {
        self.keys.iter().try_for_each(|key| self.auth.require(self.group.0, Need::Read(key)))
    }

    fn renew(&mut self) -> Result<(), Failure> {
        let realm = std::mem::replace(&mut self.realm, self.auth.realm(self.group.0));
        if (self.auth.renew()? || realm != self.realm) && !planted::has(Mistake::WatchNotJudgedAgain) {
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
                () = self.auth.outdated() => self.renew()?,
            }
        }
    }
}
