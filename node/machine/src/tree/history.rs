//! Connects the tree to its [journal](crate::journal): records changes, and provides the present state for reads of the
//! past.

mod present;
mod recording;
mod unrecoverable;
