//! Defines the messages between processes: gRPC between nodes (`pb`, `peer`) and JSON lines on
//! local sockets (`local`, `block`). Also holds their clients (`connection`, `client`), and
//! the messages to the service manager (`notify`).

pub mod block;
pub mod client;
pub mod connection;
#[cfg(test)]
mod decoders;
pub mod gaps;
pub mod local;
pub mod notify;
pub mod peer;
pub mod role;
pub mod storage;
pub mod tools;
pub mod web;

/// Generated from `proto/crm.proto`.
#[expect(
    missing_docs,
    clippy::clone_on_ref_ptr,
    clippy::too_many_lines,
    clippy::doc_markdown,
    clippy::allow_attributes,
    clippy::allow_attributes_without_reason,
    clippy::missing_errors_doc,
    unused_qualifications,
    reason = "generated code"
)]
pub mod pb {
    tonic::include_proto!("crm.v1");
}
