//! Operations that create and destroy keyspaces. They also finish what the command line has begun.

pub mod add_keyspaces;
pub mod create_catalog;
pub mod create_shards;
pub mod destroy_keyspaces;
pub mod set_limits;
pub mod set_rate_limits;
pub mod split_shards;
