//! Does what needs root, gives root up, and starts the two servers.

use crate::app::App;
use crate::{api, guard, health, page, serve, tls};
use anyhow::{Context, ensure};
use crm_proto::notify::ServiceManager;
use crm_proto::web::{SETTINGS_FILE, Settings};
use nix::unistd::{User, geteuid, setgid, setgroups, setuid};
use std::convert::Infallible;
use std::fs::{self, DirBuilder, Permissions};
use std::net::{SocketAddr, TcpListener};
use std::os::unix::fs::{DirBuilderExt, PermissionsExt};
use std::sync::Arc;

fn user(name: &str) -> anyhow::Result<User> {
    let found = User::from_name(name).context("look for the user")?;
    found.with_context(|| {
        format!("there is no user `{name}`: the package creates it, or name another with --user")
    })
}

/// Checks settings before they are stored, and generates the certificate if one is needed. Returns
/// lines about that certificate.
///
/// # Errors
/// Says what would keep the server from starting.
pub fn prepare(settings: &Settings) -> anyhow::Result<String> {
    if geteuid().is_root() {
        user(&settings.user)?;
    }
    for address in [settings.listen, settings.metrics] {
        // The server may still have the port itself.
        let bound = TcpListener::bind((address.ip(), 0));
        bound.with_context(|| format!("this machine cannot listen at {}", address.ip()))?;
    }
    let tls = tls::load(settings)?;
    Ok(tls.map(|(_, print)| format!("certificate:   SHA-256 {print}\n")).unwrap_or_default())
}

fn listen(address: SocketAddr) -> anyhow::Result<TcpListener> {
    let listener = TcpListener::bind(address).with_context(|| format!("listen at {address}"))?;
    listener.set_nonblocking(true)?;
    Ok(listener)
}

/// Gives the directory of crmd's socket to a user, and becomes that user.
fn become_user(user: &User) -> anyhow::Result<()> {
    let socket = crm_proto::web::socket_path();
    let dir = socket.parent().context("the socket has no directory")?;
    DirBuilder::new().recursive(true).mode(0o700).create(dir)?;
    // The user may enter it, but only root may change what is in it.
    std::os::unix::fs::chown(dir, None, Some(user.gid.as_raw()))?;
    fs::set_permissions(dir, Permissions::from_mode(0o710))?;
    if let Some(above) = dir.parent() {
        let mode = fs::metadata(above)?.permissions().mode();
        fs::set_permissions(above, Permissions::from_mode(mode | 0o011))?;
    }
    if !user.uid.is_root() {
        setgroups(&[]).and_then(|()| setgid(user.gid)).and_then(|()| setuid(user.uid))?;
        ensure!(setuid(0.into()).is_err(), "root could be regained");
    }
    Ok(())
}

pub(crate) fn run() -> anyhow::Result<Infallible> {
    let path = crm_host::paths::settings_dir().join(SETTINGS_FILE);
    let bytes = fs::read(&path)
        .with_context(|| format!("read {} (`crm web enable` writes it)", path.display()))?;
    let settings: Settings =
        serde_json::from_slice(&bytes).with_context(|| format!("read {}", path.display()))?;
    let acceptor = tls::load(&settings)?.map(|(acceptor, _)| acceptor);
    let (main, open) = (listen(settings.listen)?, listen(settings.metrics)?);
    if geteuid().is_root() {
        become_user(&user(&settings.user)?).with_context(|| format!("become {}", settings.user))?;
    }
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .max_blocking_threads(2)
        .build()?;
    tracing::info!(page = %settings.listen, metrics = %settings.metrics, "crm web is up");
    ServiceManager::from_environment(
        |error| tracing::warn!(%error, "cannot reach the service manager"),
    )
    .ready();
    runtime.block_on(async {
        let app = Arc::new(App::start(settings));
        let checks = axum::middleware::from_fn_with_state(Arc::clone(&app), guard::check);
        let pages = page::routes().merge(api::routes()).layer(checks).with_state(Arc::clone(&app));
        let main = serve::run(tokio::net::TcpListener::from_std(main)?, acceptor, pages);
        let open = serve::run(
            tokio::net::TcpListener::from_std(open)?,
            None,
            health::routes().with_state(app),
        );
        Ok(tokio::join!(main, open).0)
    })
}
