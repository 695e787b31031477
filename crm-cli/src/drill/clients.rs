//! The clients of a drill.

use crate::args::DrillArgs;
use crate::fail::Fail;
use crate::shell::{Probe, Shell};
use crm_core::cib::Cib;
use crm_operations::named;
use std::net::{IpAddr, SocketAddr, TcpStream};
use std::time::Duration;

/// A connection that takes longer than this is tried again, because the address may have moved.
const CONNECT_LIMIT: Duration = Duration::from_millis(250);

/// Returns the client that the arguments or the service call for, and what it does.
pub(super) fn choose(
    shell: &Shell<'_>,
    cib: &Cib,
    id: &str,
    args: &DrillArgs,
) -> Result<(Box<dyn Probe>, String), Fail> {
    let parts = named::primitives(cib, id);
    let param = |kinds: &[&str], name: &str| {
        let mut all = parts.iter().filter_map(|id| cib.primitive(id));
        all.find(|p| kinds.contains(&p.agent.kind.as_str()))?.params.get(name)
    };
    let name = format!("crm_drill_{}", crm_host::wall_ms());
    if let Some(connection) = args.sql.clone() {
        let words = format!("psql inserts rows into the table {name}, and drops it in the end");
        return Ok((
            Box::new(Sql { run: shell.hooks.run_program, connection, table: name, made: false }),
            words,
        ));
    }
    let own = param(&["IPaddr2", "IPaddr"], "ip").and_then(|ip| ip.parse().ok());
    let none = || Fail::with_remedy(format!("{id} has no address"), "give --address");
    let ip: IpAddr = args.address.or(own).ok_or_else(none)?;
    if let Some(port) = args.tcp {
        let address = SocketAddr::new(ip, port);
        return Ok((Box::new(Tcp(address)), format!("it connects to {address}")));
    }
    let none = || {
        Fail::with_remedy(
            format!("{id} has no NFS export"),
            "choose a client: --tcp PORT or --sql CONNECTION",
        )
    };
    let export =
        args.nfs.as_deref().or_else(|| param(&["exportfs"], "directory")).ok_or_else(none)?;
    let words = format!("it writes to {ip}:{export}/{name}, and removes that in the end");
    Ok(((shell.hooks.nfs_probe)(ip, export, &name)?, words))
}

struct Tcp(SocketAddr);

impl Probe for Tcp {
    fn write(&mut self, _: u64) -> Result<(), String> {
        TcpStream::connect_timeout(&self.0, CONNECT_LIMIT)
            .map(drop)
            .map_err(|e| format!("{}: {e}", self.0))
    }

    fn finish(&mut self, _: u64) -> Result<Option<u64>, String> {
        Ok(None)
    }
}

struct Sql {
    run: fn(&str, &[&str]) -> std::io::Result<String>,
    connection: String,
    table: String,
    made: bool,
}

impl Sql {
    /// psql would wait for minutes for a node that has lost its power.
    fn ask(&self, seconds: &str, query: &str) -> Result<String, String> {
        let connection = format!("--dbname={}", self.connection);
        let args =
            [seconds, "psql", "--no-psqlrc", "--no-password", "-qAt", &connection, "-c", query];
        // The error repeats the arguments, which may have a password.
        let short = |error: std::io::Error| {
            let text = error.to_string();
            text.rsplit_once(query)
                .map_or(&*text, |(_, why)| why)
                .trim_start_matches([':', ' '])
                .to_owned()
        };
        (self.run)("timeout", &args).map_err(short)
    }
}

impl Probe for Sql {
    fn write(&mut self, number: u64) -> Result<(), String> {
        if !self.made {
            self.ask(
                "5",
                &format!("create table if not exists {} (n bigint primary key)", self.table),
            )?;
            self.made = true;
        }
        self.ask(
            "1",
            &format!("insert into {} values ({number}) on conflict do nothing", self.table),
        )
        .map(drop)
    }

    fn finish(&mut self, acknowledged: u64) -> Result<Option<u64>, String> {
        let found = self
            .ask("30", &format!("select count(*) from {} where n < {acknowledged}", self.table))?;
        let found: u64 =
            found.trim().parse().map_err(|_| format!("psql has answered {found:?}"))?;
        self.ask("30", &format!("drop table {}", self.table))?;
        Ok(Some(acknowledged.saturating_sub(found)))
    }
}
