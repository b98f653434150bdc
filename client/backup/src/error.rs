//! The error type of backups and restores.

pub type Result<T> = std::result::Result<T, Error>;

#[derive(Clone, Debug, thiserror::Error)]
pub enum Error {
    /// An option, a URL or a key file is not valid.
    #[error("{0}")]
    Invalid(String),
    /// The backup or the cluster does not meet a precondition. Retrying does not help.
    #[error("{0}")]
    Refused(String),
    /// The storage or a node has failed. Trying again may help.
    #[error("{0}")]
    Failed(String),
    /// A request to the cluster has failed.
    #[error(transparent)]
    Cluster(#[from] dtkv_client::Error),
}

pub(crate) fn damaged(place: impl std::fmt::Display, what: impl std::fmt::Display) -> Error {
    Error::Refused(format!(
        "the backup is damaged: {place}: {what}; use another backup, or another copy of it"
    ))
}
