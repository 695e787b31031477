//! Adds a greeting to every call between nodes and to every answer, refusals included. It contains
//! the sender's generations and the incarnation of its daemon (ADR-0010). The greeting is in the
//! gRPC metadata, so that every kind of call has it. So is the note about the logs (ADR-0031),
//! which released builds neither send nor read.

use crate::transport::node_context::NodeContext;
use crm_quorum::reversion::Recovery;
use crm_quorum::takeover::{Call, Greeting};
use serde::Serialize;
use serde::de::DeserializeOwned;
use tonic::metadata::{MetadataMap, MetadataValue};
use tonic::{Request, Response, Status};

const GREETING: &str = "crm-greeting-bin";
const NOTE: &str = "crm-log-bin";

fn put(metadata: &mut MetadataMap, key: &'static str, what: &impl Serialize) -> Result<(), Status> {
    let bytes = postcard::to_stdvec(what).map_err(|e| Status::internal(e.to_string()))?;
    metadata.insert_bin(key, MetadataValue::from_bytes(&bytes));
    Ok(())
}

fn read<T: DeserializeOwned>(metadata: &MetadataMap, key: &str) -> Option<T> {
    let bytes = metadata.get_bin(key)?.to_bytes().ok()?;
    postcard::from_bytes(&bytes).ok()
}

impl NodeContext {
    fn sign(&self, to: u64, metadata: &mut MetadataMap) -> Result<(), Status> {
        put(metadata, GREETING, &self.succession.greeting(to))?;
        put(metadata, NOTE, &self.lookout.note(to, self.voters()))
    }

    /// Processes the note of `from`, and returns its greeting. The note comes first, so that a node
    /// whose log went back never takes the greeting as proof that it is up to date.
    fn open(&self, from: u64, metadata: &MetadataMap) -> Option<Greeting> {
        match read(metadata, NOTE).and_then(|note| self.lookout.hear(from, note)) {
            Some(Recovery::Behind) => self.report_reversion(from),
            Some(Recovery::CaughtUp(_)) => {
                tracing::info!(node = self.called(from), "the log of this member counts again");
            }
            None => {}
        }
        read(metadata, GREETING)
    }

    /// Warns that the log of a member went back.
    pub(crate) fn report_reversion(&self, of: u64) {
        tracing::warn!(
            node = self.called(of),
            "the log of this member went back, as after a restore from a snapshot: it has to catch up"
        );
    }

    /// Returns a request to `to` with our greeting.
    pub(crate) fn greet<T>(&self, to: u64, message: T) -> Result<Request<T>, Status> {
        let mut request = Request::new(message);
        self.sign(to, request.metadata_mut())?;
        Ok(request)
    }

    /// Returns the answer of `from`, if its greeting allows using it.
    pub(crate) fn met<T>(
        &self,
        call: Call,
        from: u64,
        result: Result<Response<T>, Status>,
    ) -> Result<T, Status> {
        let metadata = match &result {
            Ok(response) => response.metadata(),
            Err(status) => status.metadata(),
        };
        let greeting = self.open(from, metadata);
        let usable = greeting.as_ref().map(|g| self.succession.answered(call, from, g));
        match (result, usable) {
            (Ok(response), Some(true)) => Ok(response.into_inner()),
            (Ok(_), Some(false)) => Err(Status::unknown("the answer comes of another generation")),
            (Ok(_), None) => Err(Status::unknown("the answer has no greeting")),
            (Err(status), _) => Err(status),
        }
    }

    /// Checks whether a call from `from` may be served, and returns the refusal otherwise.
    pub(crate) fn admit(
        &self,
        call: Call,
        from: u64,
        metadata: &MetadataMap,
    ) -> Result<(), Status> {
        let greeting = self
            .open(from, metadata)
            .ok_or_else(|| Status::invalid_argument("the call has no greeting"))?;
        self.succession.receive(call, from, &greeting).map_err(|refusal| {
            let from = self.name_of(from);
            tracing::debug!(?from, ?call, %refusal, "call refused");
            Status::failed_precondition(refusal.to_string())
        })
    }

    /// Returns the answer to `to` with our greeting.
    pub(crate) fn reply<T>(
        &self,
        to: u64,
        result: Result<T, Status>,
    ) -> Result<Response<T>, Status> {
        match result {
            Ok(message) => {
                let mut response = Response::new(message);
                self.sign(to, response.metadata_mut())?;
                Ok(response)
            }
            Err(mut status) => {
                self.sign(to, status.metadata_mut())?;
                Err(status)
            }
        }
    }
}
