//! Dev: generates random clusters, runs both engines on each, and reduces the differences to small
//! documents. Nothing here is part of `crm`.

pub mod dice;
pub mod engine;
pub mod generate;
pub mod known;
pub mod minimise;
pub mod named;
pub mod near;
pub mod scale;
pub mod settled;
pub mod summary;
pub mod tree;
