//! Tests of the manifests that users install. They are one program, so that kube is linked once.

mod charts;
mod objects;
mod schema;
