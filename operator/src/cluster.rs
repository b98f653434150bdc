//! Reconciles `DtKvCluster` objects: observes Kubernetes and the store for the decision logic, and carries out its
//! steps.

pub mod addition;
pub mod apply;
pub mod build;
pub mod convert;
pub mod events;
pub mod execute;
pub mod external;
pub mod identity;
pub mod keyspaces;
pub mod never_served;
pub mod objects;
pub mod observe;
pub mod problems;
pub mod reconcile;
pub mod recoveries;
pub mod security;
pub mod specification;
pub mod status;
pub mod storage;

#[cfg(test)]
pub(crate) mod tests {
    /// Seconds since the Unix epoch.
    pub fn at(second: i64) -> jiff::Timestamp {
        jiff::Timestamp::from_second(second).expect("in range")
    }
}
