//! The CIB as YAML, for users and for version control. Converting between YAML and the configure
//! text loses nothing.

mod comments;
mod placed;
mod raw;
mod read;
mod schema;
mod tree;
mod write;

#[cfg(test)]
mod tests;

pub use read::{from_yaml, read};
pub use schema::{fields, schema};
pub use write::to_yaml;
