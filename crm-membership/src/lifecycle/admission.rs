//! Admits new nodes: checks the token, signs the certificate, and adds the node as a learner.
//! `authority::membership_tasks` makes it a voter when it has caught up.

use crate::authority::proposer::{Ask, ProposeError, Proposer};
use crate::identity::certificate::fingerprint;
use crate::identity::tls::{self, CA_CERT, CA_KEY, DATA_KEY, HEARTBEAT_KEY, TlsError};
use crate::identity::token::{TokenError, Tokens};
use crate::settings::{Addresses, Seat, check_name};
use crm_core::store::{Certificate, Command, Member, MemberRole, Outcome};
use crm_proto::pb;
use openraft::async_runtime::WatchReceiver;
use rcgen::{
    CertificateParams, CertificateSigningRequestParams, DnType, ExtendedKeyUsagePurpose, Issuer,
    KeyPair,
};
use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;
use thiserror::Error;

/// Why a node was not admitted.
#[derive(Debug, Error)]
pub enum AdmitError {
    /// The token is not valid.
    #[error(transparent)]
    Token(#[from] TokenError),
    /// A key file cannot be used.
    #[error(transparent)]
    Keys(#[from] TlsError),
    /// The request is not valid.
    #[error("{why}")]
    Request {
        /// What is wrong with it.
        why: String,
    },
    /// The name is taken.
    #[error(
        "`{name}` is a member already; choose another name, or first run \
         `crm cluster remove {name} --force` on a member if that node is gone"
    )]
    Taken {
        /// The name.
        name: String,
    },
    /// The certificate could not be made.
    #[error("cannot make the certificate")]
    Certificate(#[from] rcgen::Error),
    /// The cluster did not accept the new member.
    #[error("the cluster did not take the new member")]
    Propose(#[from] ProposeError),
    /// The command was refused.
    #[error("the new member was refused: {outcome:?}")]
    Refused {
        /// The outcome of the command.
        outcome: Outcome,
    },
}

/// Admits new nodes through this node.
pub(crate) struct Admission {
    pub(crate) proposer: Proposer,
    pub(crate) tokens: Tokens,
}

impl Admission {
    /// Creates a token for one node. Only possible on a node with the CA's key.
    pub(crate) fn invite(&self, ttl: Duration) -> Result<String, AdmitError> {
        let settings = &self.proposer.context.settings;
        let path = settings.tls_dir.join(CA_KEY);
        if !path.exists() {
            return Err(TokenError::NoCaKey { path }.into());
        }
        let ca_path = settings.tls_dir.join(CA_CERT);
        let pin = fingerprint(&tls::read(&ca_path)?)
            .map_err(|why| TlsError::Invalid { path: ca_path, why })?;
        let addresses = self.proposer.context.own().all().cloned().collect();
        Ok(self.tokens.issue(&settings.cluster.uuid, &pin, addresses, ttl)?.text())
    }

    /// Admits a new node. Everything that can be refused is checked before the token becomes
    /// invalid.
    pub(crate) async fn admit(
        &self,
        request: pb::JoinRequest,
        from: Option<SocketAddr>,
    ) -> Result<pb::JoinReply, AdmitError> {
        let settings = &self.proposer.context.settings;
        let bad = |why| AdmitError::Request { why };
        check_name(&request.name).map_err(bad)?;
        let addresses =
            Addresses { address: request.address.clone(), links: request.links.clone() };
        addresses.check().map_err(bad)?;
        let key_path = settings.tls_dir.join(CA_KEY);
        if !key_path.exists() {
            return Err(TokenError::NoCaKey { path: key_path }.into());
        }
        let state = self.proposer.context.machine.states().borrow().clone();
        state.may_run(request.level.max(1)).map_err(bad)?;
        self.check_free(&request.name)?;
        // A member that has given up its vote is a learner, too.
        if state.members.get(&request.name).is_some_and(|member| member.stopped.is_some()) {
            return Err(AdmitError::Taken { name: request.name });
        }
        self.tokens.redeem(&request)?;
        self.proposer.context.strangers.identified(from);
        let certificate =
            sign(&settings.tls_dir, &request.name, &settings.cluster.uuid, &request.csr_pem)?;
        let role = if request.witness { MemberRole::Witness } else { MemberRole::Node };
        let raft_id = self.add_member(&request.name, addresses, role, None).await?;
        self.pin(&request.name, raft_id, &certificate).await?;
        let data_key = match role {
            MemberRole::Node => tls::read_key(&settings.data_dir.join(DATA_KEY))?.to_vec(),
            MemberRole::Witness => Vec::new(),
        };
        let context = &self.proposer.context;
        let mut seats = context.members();
        let peer = crate::consensus::Peer { name: request.name, address: request.address };
        seats.insert(raft_id, peer);
        let seat = |(raft_id, peer)| {
            let Addresses { address, links } = context.places(raft_id, &peer);
            pb::Seat { name: peer.name, raft_id, address, links }
        };
        Ok(pb::JoinReply {
            certificate_pem: certificate,
            ca_pem: tls::read(&settings.tls_dir.join(CA_CERT))?,
            cluster_name: context.machine.states().borrow().cluster_name.clone(),
            cluster_uuid: settings.cluster.uuid.clone(),
            raft_id,
            heartbeat_key: tls::read_key(&settings.tls_dir.join(HEARTBEAT_KEY))?.to_vec(),
            data_key,
            seats: seats.into_iter().map(seat).collect(),
        })
    }

    /// Records the certificate of a new member, so that no other one in its name is accepted.
    async fn pin(&self, name: &str, raft_id: u64, chain: &str) -> Result<(), AdmitError> {
        let fingerprint = fingerprint(chain).map_err(|why| AdmitError::Request { why })?;
        let certificate = Certificate { fingerprint, signs: false };
        self.write(&Command::Certificate { node: name.to_owned(), raft_id, certificate }).await
    }

    async fn write(&self, command: &Command) -> Result<(), AdmitError> {
        let outcome = self.proposer.propose(command).await?;
        let done = matches!(outcome, Outcome::Done { .. });
        if done { Ok(()) } else { Err(AdmitError::Refused { outcome }) }
    }

    /// Allocates a new raft id for the node, and adds it as a member and a learner. One that
    /// returns by a merge has `joined_as` another id.
    pub(crate) async fn add_member(
        &self,
        name: &str,
        addresses: Addresses,
        role: MemberRole,
        joined_as: Option<u64>,
    ) -> Result<u64, AdmitError> {
        self.check_free(name)?;
        let raft_id = self.proposer.ask(&Ask::AllocateId).await?.index;
        let Addresses { address, links } = addresses;
        let states = self.proposer.context.machine.states();
        let restricted = role.is_witness() && states.borrow().restricts_witnesses();
        // An older member would get another state.
        let joined_as = joined_as.filter(|_| states.borrow().has_ids());
        let member =
            Member { links, role, restricted, joined_as, ..Member::new(raft_id, address.clone()) };
        self.write(&Command::SetMember { name: name.to_owned(), member }).await?;
        let seat = Seat { name: name.to_owned(), raft_id, address, links: Vec::new() };
        self.proposer.ask(&Ask::AddLearner(seat)).await?;
        Ok(raft_id)
    }

    /// Checks that no voter has this name. A learner that never caught up may be replaced.
    fn check_free(&self, name: &str) -> Result<(), AdmitError> {
        let metrics = self.proposer.raft.metrics().borrow_watched().clone();
        let membership = metrics.membership_config.membership();
        let voters: Vec<u64> = membership.voter_ids().collect();
        let taken = membership.nodes().any(|(id, peer)| peer.name == name && voters.contains(id));
        if taken {
            return Err(AdmitError::Taken { name: name.to_owned() });
        }
        Ok(())
    }
}

/// Returns the content of a node's certificate. None of it is copied from the request.
pub(crate) fn node_parameters(
    name: &str,
    cluster_uuid: &str,
) -> Result<CertificateParams, rcgen::Error> {
    let names = vec![name.to_owned(), format!("{name}.{cluster_uuid}")];
    let mut parameters = CertificateParams::new(names)?;
    parameters.distinguished_name.push(DnType::CommonName, name);
    parameters.extended_key_usages =
        vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
    Ok(parameters)
}

/// Signs a request with the CA's key. Returns the chain: the node's certificate, then the CA's.
pub(crate) fn sign(dir: &Path, name: &str, uuid: &str, csr: &str) -> Result<String, AdmitError> {
    let ca_pem = tls::read(&dir.join(CA_CERT))?;
    let key = KeyPair::from_pem(&tls::read(&dir.join(CA_KEY))?)?;
    let issuer = Issuer::from_ca_cert_pem(&ca_pem, key)?;
    let mut request = CertificateSigningRequestParams::from_pem(csr)?;
    request.params = node_parameters(name, uuid)?;
    let certificate = request.signed_by(&issuer)?;
    Ok(format!("{}{ca_pem}", certificate.pem()))
}
