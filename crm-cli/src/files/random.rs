//! Random numbers from the kernel, for the first data generations of volumes.

use crate::fail::Fail;
use anyhow::Context;
use std::io::Read;

/// Returns a random number that is not zero.
pub(crate) fn nonzero() -> Result<u64, Fail> {
    let mut file = std::fs::File::open("/dev/urandom").context("open /dev/urandom")?;
    loop {
        let mut bytes = [0_u8; 8];
        file.read_exact(&mut bytes).context("read /dev/urandom")?;
        let number = u64::from_ne_bytes(bytes);
        if number != 0 {
            return Ok(number);
        }
    }
}
