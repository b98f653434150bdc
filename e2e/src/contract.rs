//! The contract as a table of calls and expected codes, and two ways to make these calls without the client library:
//! unary gRPC calls and frames.

mod frame;
mod table;
mod unary;

pub use frame::{Pipe, check_shape};
pub use table::{Row, table};
pub use unary::unary;

/// One call on a group.
#[derive(Clone, Debug, PartialEq)]
pub enum Call {
    Put {
        key: String,
        value: Vec<u8>,
        create_parents: bool,
    },
    Get {
        key: String,
    },
    List {
        key: String,
    },
    Remove {
        key: String,
        recursive: bool,
    },
    Mkdir {
        key: String,
        create_parents: bool,
    },
    BatchPut {
        items: Vec<(String, String)>,
    },
    BatchGet {
        keys: Vec<String>,
    },
    BatchRemove {
        keys: Vec<String>,
    },
    CompareAndSet {
        key: String,
        expect: Option<String>,
        expect_index: Option<u64>,
        new: Option<Vec<u8>>,
    },
    /// A put with the fencing token of a lock that does not exist.
    Guarded {
        key: String,
    },
}

/// The response to a call, independent of how it was made.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct CallResult {
    /// One code, or one for each item of a batch.
    pub codes: Vec<dtkv_client::v1::Code>,
    /// The index in the response.
    pub index: u64,
    /// Values of a get, a batch of gets, or a listing. None for directories and missing keys.
    pub values: Vec<Option<Vec<u8>>>,
}
