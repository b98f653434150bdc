//! Backward compatibility: every interface that users' scripts, manifests and dashboards rely on still exists.

mod released {
    mod charts;
    mod command_lines;
    mod objects;
    mod schema;
    mod settings;
}
