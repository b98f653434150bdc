//! The pages agree with the product: their links lead somewhere, the commands and settings that they name exist, and
//! the reference pages are up to date.

mod docs {
    mod commands;
    mod links;
    mod pages;
    mod reference {
        mod alerts;
        mod commands;
        mod metrics;
        mod resources;
        mod settings;
    }
    mod settings;
}
