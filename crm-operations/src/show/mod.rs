//! The status with its problems, as text and as JSON.

pub mod json;
pub mod text;
