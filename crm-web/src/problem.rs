//! An error of a request: a refusal with its HTTP status.

use axum::Json;
use axum::http::{HeaderValue, StatusCode, header};
use axum::response::{IntoResponse, Response};
use crm_core::refusal::{Code, Refusal};

/// Why a request is not carried out.
#[derive(Debug, Clone)]
pub(crate) struct Problem {
    pub(crate) status: StatusCode,
    pub(crate) refusal: Refusal,
}

impl Problem {
    pub(crate) fn new(code: Code, why: impl Into<String>) -> Self {
        Refusal::new(code, why).into()
    }

    /// A request that is wrong in a way that has a status of its own.
    pub(crate) fn with_status(status: StatusCode, why: impl Into<String>) -> Self {
        Self { status, refusal: Refusal::new(Code::Invalid, why) }
    }

    pub(crate) fn missing(kind: &str, name: &str) -> Self {
        Self::new(Code::NotFound, format!("there is no {kind} `{name}`"))
    }

    pub(crate) fn remedy(self, remedy: &str) -> Self {
        Self { refusal: self.refusal.remedy(remedy), ..self }
    }
}

impl From<Refusal> for Problem {
    fn from(refusal: Refusal) -> Self {
        let status = match refusal.code {
            Code::NotFound => StatusCode::NOT_FOUND,
            Code::Invalid => StatusCode::UNPROCESSABLE_ENTITY,
            Code::Outdated => StatusCode::PRECONDITION_FAILED,
            Code::Unauthorized => StatusCode::UNAUTHORIZED,
            Code::Forbidden => StatusCode::FORBIDDEN,
            Code::Unavailable => StatusCode::SERVICE_UNAVAILABLE,
            _ => StatusCode::CONFLICT,
        };
        Self { status, refusal }
    }
}

impl IntoResponse for Problem {
    fn into_response(self) -> Response {
        let mut response = (self.status, Json(&self.refusal)).into_response();
        if self.status == StatusCode::UNAUTHORIZED {
            response
                .headers_mut()
                .insert(header::WWW_AUTHENTICATE, HeaderValue::from_static("Bearer"));
        }
        response
    }
}
