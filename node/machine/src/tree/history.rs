//! Where the tree meets its [journal](crate::journal): what it records there, and what a search of the past needs from it.

mod present;
mod recording;
