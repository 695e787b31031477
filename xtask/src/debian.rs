//! The releases of Debian that test machines run.

use crate::exec::{command, read};
use std::fs;

/// The variable that selects the release of the machines.
pub(crate) const VARIABLE: &str = "CRM_DEBIAN";

/// A release of Debian.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Debian {
    Bookworm,
    Trixie,
}

impl Debian {
    /// Returns the release that [`VARIABLE`] names, else that of this machine.
    pub(crate) fn wanted() -> Result<Self, String> {
        let Some(number) = std::env::var_os(VARIABLE) else { return Self::host() };
        let number = number.to_string_lossy();
        Self::numbered(&number).ok_or_else(|| format!("{VARIABLE}: 12 or 13, not `{number}`"))
    }

    /// Returns the release of this machine.
    pub(crate) fn host() -> Result<Self, String> {
        const FILE: &str = "/etc/os-release";
        let text = fs::read_to_string(FILE).map_err(|e| format!("{FILE}: {e}"))?;
        Self::described(&text).ok_or_else(|| format!("{FILE}: this needs Debian 12 or 13"))
    }

    fn described(os_release: &str) -> Option<Self> {
        let number = os_release.lines().find_map(|line| line.strip_prefix("VERSION_ID="))?;
        Self::numbered(number.trim_matches('"'))
    }

    fn numbered(number: &str) -> Option<Self> {
        match number {
            "12" => Some(Self::Bookworm),
            "13" => Some(Self::Trixie),
            _ => None,
        }
    }

    /// Returns its name in Debian's archive.
    pub(crate) const fn suite(self) -> &'static str {
        match self {
            Self::Bookworm => "bookworm",
            Self::Trixie => "trixie",
        }
    }
}

/// Returns the Debian mirror that this machine uses.
pub(crate) fn mirror() -> Result<String, String> {
    let targets = ["indextargets", "--format", "$(REPO_URI)", "Label: Debian"];
    let text = read(command("apt-get").args(targets))?;
    let first = text.lines().next().map(str::to_owned);
    first.ok_or_else(|| "apt knows no mirror of Debian: run `apt-get update`".to_owned())
}

#[cfg(test)]
mod tests {
    use super::Debian;

    #[test]
    fn the_release_is_read_from_its_number() {
        let text = "NAME=\"Debian GNU/Linux\"\nVERSION_ID=\"13\"\nVERSION=\"13 (trixie)\"\n";
        assert_eq!(Debian::described(text), Some(Debian::Trixie));
        assert_eq!(Debian::described("VERSION_ID=\"12\"\n"), Some(Debian::Bookworm));
        assert_eq!(Debian::described("VERSION_ID=\"24.04\"\n"), None);
        assert_eq!(Debian::described("VERSION_CODENAME=sid\n"), None);
    }
}
