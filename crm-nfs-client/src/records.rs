//! Writes numbered records to a file, and reads them back. The methods block.

use crate::connection::{Session, Trouble, mount};
use nfs3_client::nfs3_types::nfs3::nfs_fh3;
use std::net::IpAddr;
use tokio::runtime::Runtime;

/// The length of a record.
const BYTES: u32 = 21;
/// How many records are read at once.
const CHUNK: u32 = 256;

/// A file of records in an export.
#[derive(Debug)]
pub struct Records {
    runtime: Runtime,
    file: RemoteFile,
}

#[derive(Debug)]
struct RemoteFile {
    ip: IpAddr,
    export: String,
    name: String,
    session: Option<Session>,
    /// The handles of the export and of the file. They stay valid in a failover, as in a mount.
    handles: Option<(nfs_fh3, nfs_fh3)>,
}

fn record(number: u64) -> String {
    format!("{number:020}\n")
}

impl RemoteFile {
    /// Takes the session, so that it is gone after an error.
    async fn take(&mut self) -> Result<(Session, nfs_fh3, nfs_fh3), Trouble> {
        let mut session = match self.session.take() {
            Some(session) => session,
            None => Session::connect(self.ip).await?,
        };
        if let Some((root, file)) = self.handles.clone() {
            return Ok((session, root, file));
        }
        let root = mount(self.ip, &self.export).await?;
        let file = session.open(&root, &self.name).await?;
        self.handles = Some((root.clone(), file.clone()));
        Ok((session, root, file))
    }
}

impl Records {
    /// Prepares the file `name` in an export. The first record creates it.
    ///
    /// # Errors
    /// When no runtime can be made.
    pub fn new(ip: IpAddr, export: &str, name: &str) -> std::io::Result<Self> {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let (export, name) = (export.to_owned(), name.to_owned());
        Ok(Self { runtime, file: RemoteFile { ip, export, name, session: None, handles: None } })
    }

    /// Writes a record, and returns when the server has it on stable storage.
    ///
    /// # Errors
    /// The server has not acknowledged it. It can be written again.
    pub fn write(&mut self, number: u64) -> Result<(), Trouble> {
        self.runtime.block_on(async {
            let (mut session, _, file) = self.file.take().await?;
            session.write(&file, number * u64::from(BYTES), record(number).as_bytes()).await?;
            self.file.session = Some(session);
            Ok(())
        })
    }

    /// Returns how many of the first `count` records are missing or wrong, and removes the file.
    ///
    /// # Errors
    /// The file cannot be read or removed.
    pub fn finish(&mut self, count: u64) -> Result<u64, Trouble> {
        self.runtime.block_on(async {
            let (mut session, root, file) = self.file.take().await?;
            let mut bytes = Vec::new();
            loop {
                let more = session.read(&file, bytes.len() as u64, BYTES * CHUNK).await?;
                if more.is_empty() {
                    break;
                }
                bytes.extend(more);
            }
            let stored = (0..count).zip(bytes.chunks(BYTES as usize));
            let found =
                stored.filter(|(number, bytes)| record(*number).as_bytes() == *bytes).count();
            session.remove(&root, &self.file.name).await?;
            Ok(count - found as u64)
        })
    }
}
