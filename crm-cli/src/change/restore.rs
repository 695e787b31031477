//! What `crm apply` does for a configuration that is restored: it adds services without starting
//! them, and names the secrets that have to be restored, too.

use crate::fail::Fail;
use crate::shell::Shell;
use crm_core::cib::{Cib, Index, NvSet, Primitive, Resource, Role, volume_of};
use crm_core::secret;
use std::path::Path;

const TARGET_ROLE: &str = "target-role";

fn is_stopped(meta: &NvSet) -> bool {
    meta.get(TARGET_ROLE).and_then(Role::parse) == Some(Role::Stopped)
}

/// `--stopped`: stops the services of `cib` that `base` does not run. No start can then fail on a
/// blank volume, and move the volume while a person fills it. Volumes and fence devices do start.
pub(crate) fn hold_back(shell: &mut Shell<'_>, base: &Cib, cib: &mut Cib) {
    let index = Index::of(base);
    let may_run =
        |p: &&Primitive| index.top_of(base, &p.id).is_some_and(|top| !is_stopped(top.meta()));
    let supports = |p: &&Primitive| {
        p.agent.class == "stonith" || volume_of(&p.agent.to_string(), |_| Some("")).is_some()
    };
    let mut held = Vec::new();
    for top in &mut cib.resources {
        let mut parts = Vec::new();
        top.collect_primitives(&mut parts);
        // A bundle may have no primitive.
        let runs = parts.iter().any(may_run)
            || index.resource(base, top.id()).is_some_and(|old| !is_stopped(old.meta()));
        if !runs && (parts.is_empty() || !parts.iter().all(supports)) {
            follow_the_top(top);
            top.meta_mut().set(TARGET_ROLE, "Stopped");
            held.push(top.id().to_owned());
        }
    }
    cib.link();
    shell.ui.say(&match held.join(" ") {
        none if none.is_empty() => "note: --stopped has no effect: no service is new".to_owned(),
        ids => format!("these services stay stopped until you run: crm resource start {ids}"),
    });
}

/// Removes each `target-role` that would start a part although the whole is stopped.
fn follow_the_top(resource: &mut Resource) {
    fn follow(meta: &mut NvSet) {
        if !is_stopped(meta) {
            meta.unset(TARGET_ROLE);
        }
    }
    match resource {
        Resource::Primitive(_) => {}
        Resource::Group(group) => group.members.iter_mut().for_each(|p| follow(&mut p.meta)),
        Resource::Bundle(bundle) => bundle.child.iter_mut().for_each(|p| follow(&mut p.meta)),
        Resource::Clone(clone) => {
            follow(clone.child.meta_mut());
            follow_the_top(&mut clone.child);
        }
    }
}

/// Warns about each file of a secret that `cib` refers to and this node lacks.
pub(crate) fn warn_of_missing_secrets(shell: &mut Shell<'_>, cib: &Cib) -> Result<(), Fail> {
    let mut missing = secret::files(cib);
    missing.retain(|path, _| matches!(Path::new(path).try_exists(), Ok(false)));
    if missing.is_empty() {
        return Ok(());
    }
    let status = shell.daemon.status()?;
    for (path, (id, param)) in missing.iter().filter(|_| !status.state.is_witness(&status.me)) {
        shell.ui.say(&format!(
            "warning: {} lacks {path}, and `{id}` cannot start on a node without it; restore the file, or: crm resource secret {id} set {param}",
            status.me
        ));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use crate::test_bed::{Bed, Scratch};

    const OLD: &str = "property stonith-enabled=false\nprimitive old Dummy\n";

    fn apply(bed: &mut Bed, text: &str, options: &[&str]) -> String {
        let file = Scratch::new("restore.crm", text);
        let (code, _, said) = bed.crm(&[&["apply", &file.path()], options].concat());
        assert_eq!(code, 0, "{said}");
        said
    }

    fn roles(bed: &Bed) -> Vec<String> {
        let sets = bed.state.cib.sets().into_iter();
        sets.filter_map(|(id, _, set)| Some(format!("{id}={}", set.get("target-role")?))).collect()
    }

    #[test]
    fn new_services_stay_stopped_and_volumes_devices_and_old_services_do_not() {
        let mut bed = Bed::new();
        apply(&mut bed, OLD, &[]);
        let text = format!(
            "{OLD}group wrapped old
            primitive power stonith:fence_x
            primitive disk ocf:linbit:drbd params drbd_resource=r0
            ms disks disk
            primitive files Dummy meta target-role=Started
            group share files meta target-role=Started\n"
        );
        // The second time, the file's `Started` must not start what was held back.
        for _ in 0..2 {
            let said = apply(&mut bed, &text, &["--stopped"]);
            assert!(said.contains("crm resource start share\n"), "{said}");
            assert_eq!(roles(&bed), ["share=Stopped"]);
        }
    }

    #[test]
    fn the_disk_whose_data_is_kept_is_not_said_to_lose_it() {
        let mut bed = Bed::new();
        bed.refuses = Some("/a holds an ext4 file system".to_owned());
        let text = format!("{OLD}volume r0 size=1GiB replica=alpha:/a replica=delta:/a\n");
        let file = Scratch::new("kept.crm", &text);
        let (code, _, said) = bed.crm(&["apply", &file.path()]);
        assert!(code == 1 && !said.contains("may be lost"), "{said}");
        assert!(said.contains("replace r0 alpha --force && crm resource cleanup"), "{said}");
    }

    #[test]
    fn a_secret_that_was_not_restored_gets_a_warning() {
        let kept = Scratch::new("kept", "geheim");
        let text = format!(
            "{OLD}primitive db Dummy params fake=secret:file:/nowhere/db state=secret:file:{}\n",
            kept.path()
        );
        for options in [&["--dry-run"][..], &[]] {
            let said = apply(&mut Bed::new(), &text, options);
            assert_eq!(said.matches("alpha lacks").count(), 1, "{said}");
            assert!(said.contains("/nowhere/db") && said.contains("secret db set fake"), "{said}");
        }
    }
}
