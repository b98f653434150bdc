//! Tests of the CRDs as installed: their files, validation rules, examples and size.

mod definitions;
mod examples;
mod rules;
mod status;
