//! The steps of a membership change.
