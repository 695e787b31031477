//! Programs that were written for Pacemaker work with the tools of the package.

use anyhow::Result;
use crm_integration::machines::Machines;

#[test]
#[ignore = "cargo xtask machines"]
fn monitoring_and_ansible() -> Result<()> {
    let machines = Machines::boot("callers", &["alpha", "delta"])?;
    machines.form(&["delta"])?;
    machines.run("alpha", "bash /lab/callers.sh").map(drop)
}
