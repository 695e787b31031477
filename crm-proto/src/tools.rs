//! The names of Pacemaker's command line tools that the executable answers to. The package
//! `crm-tools` has the tools.

/// The names. `crmd` makes links with them for resource agents, and the Debian package for people.
pub const NAMES: &[&str] = &[
    "attrd_updater",
    "cibadmin",
    "crm_attribute",
    "crm_diff",
    "crm_failcount",
    "crm_master",
    "crm_mon",
    "crm_node",
    "crm_resource",
    "crm_simulate",
    "crm_standby",
    "crm_verify",
    "crmadmin",
    "stonith_admin",
];
