//! Tests the package with a small file in place of the executable.

use super::*;
use std::collections::BTreeMap;

const EXECUTABLE: &[u8] = b"\x7fELF GLIBC_2.2.5\0GLIBC_2.34\0GLIBC_2.9\0";

fn made() -> Made<'static> {
    Made {
        architecture: ARCHITECTURES[0],
        executable: EXECUTABLE,
        manual: ".TH CRM 1\n",
        licences: "Apache-2.0\n",
    }
}

/// Packs and returns the package's path. The directory exists until the first value is dropped.
fn packed() -> (tempfile::TempDir, PathBuf) {
    let dir = tempfile::tempdir().unwrap();
    let commit = Some(("7".to_owned(), "1a2b3c4".to_owned()));
    let from = Source { time: "1000000000".to_owned(), commit, changed: None };
    let package = pack(dir.path(), &made(), &from).unwrap();
    (dir, package)
}

#[test]
fn the_package_has_these_files_with_these_modes() {
    let (_dir, package) = packed();
    let listed = read(command("dpkg-deb").arg("--contents").arg(&package)).unwrap();
    let row = |line: &str| -> String {
        let words: Vec<&str> = line.split_whitespace().collect();
        [&words[..2], &words[5..]].concat().join(" ")
    };
    let rows: Vec<String> = listed.lines().filter(|l| !l.starts_with('d')).map(row).collect();
    let unit = "-rw-r--r-- root/root ./usr/lib/systemd/system";
    let expected = [
        "-rw-r--r-- root/root ./etc/needrestart/conf.d/crm.conf".to_owned(),
        "-rwxr-xr-x root/root ./usr/bin/crm".to_owned(),
        format!("{unit}/crm-blockd.service"),
        format!("{unit}/crm-drain.service"),
        format!("{unit}/crm-initramfs.service"),
        format!("{unit}/crm-remote.service"),
        format!("{unit}/crm-web.service"),
        format!("{unit}/crmd.service"),
        format!("{unit}/docker-.scope.d/50-crm.conf"),
        format!("{unit}/libpod-.scope.d/50-crm.conf"),
        "-rw-r--r-- root/root ./usr/lib/udev/rules.d/64-20-crm.rules".to_owned(),
        "-rw-r--r-- root/root ./usr/share/ansible/plugins/modules/crm_config.py".to_owned(),
        "-rw-r--r-- root/root ./usr/share/bash-completion/completions/crm.bash".to_owned(),
        "-rw-r--r-- root/root ./usr/share/crm/monitoring/dashboard.json".to_owned(),
        "-rw-r--r-- root/root ./usr/share/crm/monitoring/rules.yaml".to_owned(),
        "-rw-r--r-- root/root ./usr/share/doc/crm/changelog.gz".to_owned(),
        "-rw-r--r-- root/root ./usr/share/doc/crm/copyright".to_owned(),
        "-rw-r--r-- root/root ./usr/share/fish/vendor_completions.d/crm.fish".to_owned(),
        "-rwxr-xr-x root/root ./usr/share/initramfs-tools/hooks/crm".to_owned(),
        "-rw-r--r-- root/root ./usr/share/man/man1/crm.1.gz".to_owned(),
        "-rw-r--r-- root/root ./usr/share/zsh/vendor-completions/_crm".to_owned(),
    ];
    let manual = |row: &String| {
        [".md", "/docs/page.png"].iter().any(|end| row.ends_with(end))
            || row.contains("/config/examples/")
    };
    let (pages, rows): (Vec<_>, Vec<_>) = rows.into_iter().partition(manual);
    for page in
        ["README.md", "docs/start.md", "config/examples/base.crm", "docs/tasks/coming-from-drbd.md"]
    {
        let row = format!("-rw-r--r-- root/root ./usr/share/doc/crm/{page}");
        assert!(pages.contains(&row), "{page} is not in {pages:?}");
    }
    let (links, files): (Vec<_>, Vec<_>) = rows.iter().partition(|row| row.starts_with('l'));
    assert_eq!(files, expected.iter().collect::<Vec<_>>());
    assert_eq!(links.len(), LINKS.len(), "{links:?}");
    assert!(links.contains(&&"lrwxrwxrwx root/root ./usr/bin/crmx -> crm".to_owned()), "{links:?}");
    let open = |line: &str| line.starts_with("drwxr-xr-x root/root");
    assert!(listed.lines().filter(|line| line.starts_with('d')).all(open), "{listed}");
}

#[test]
fn links_in_the_installed_manual_lead_to_installed_files() {
    let (dir, _) = packed();
    let pages = read(command("find").arg(dir.path().join("tree")).args(["-name", "*.md"])).unwrap();
    let mut followed = 0;
    for page in pages.lines().map(Path::new) {
        for rest in fs::read_to_string(page).unwrap().split("](").skip(1) {
            let target = rest.split([')', '#']).next().unwrap();
            if !target.contains("://") {
                let there = page.parent().unwrap().join(target).exists();
                assert!(there, "{} links to {target}", page.display());
                followed += 1;
            }
        }
    }
    assert!(followed > 0);
}

/// crmsh has `/usr/sbin/crm`, `man8/crm.8.gz` and `completions/crm`. dpkg refuses two packages with
/// the same file.
#[test]
fn no_file_is_also_one_of_crmsh() {
    let paths = FILES.iter().chain(&LINKS).map(|(_, path)| *path).chain(["usr/bin/crm"]);
    for path in paths {
        let theirs = path.starts_with("usr/sbin/")
            || path.starts_with("usr/share/man/man8/")
            || path == "usr/share/bash-completion/completions/crm";
        assert!(!theirs, "{path}");
    }
}

#[test]
fn the_description_names_version_architecture_and_libraries() {
    let (_dir, package) = packed();
    let field = |name: &str| {
        let said = read(command("dpkg-deb").arg("--field").arg(&package).arg(name)).unwrap();
        said.trim().to_owned()
    };
    assert_eq!(field("Package"), "crm");
    assert_eq!(field("Version"), format!("{RELEASE}+20010909014640.7.g1a2b3c4"));
    assert_eq!(field("Architecture"), "amd64");
    assert_eq!(field("Depends"), "libc6 (>= 2.34), libgcc-s1, kmod, mount, passwd");
    assert!(field("Installed-Size").parse::<u32>().unwrap() > 0);
    assert_eq!(package.file_name().unwrap().to_str().unwrap(), format!("crm_{RELEASE}_amd64.deb"));
}

#[test]
fn the_same_input_gives_the_same_bytes() {
    let ((_one, first), (_two, second)) = (packed(), packed());
    assert!(fs::read(first).unwrap() == fs::read(second).unwrap());
}

#[test]
fn the_target_is_one_of_those_that_are_known() {
    let words = |text: &str| text.split(' ').map(str::to_owned).collect::<Vec<_>>();
    let wanted = |text: &str| Architecture::wanted(&words(text));
    assert_eq!(wanted("--target aarch64-unknown-linux-gnu").unwrap().debian, "arm64");
    assert!(Architecture::wanted(&[]).unwrap().is_here());
    assert!(wanted("--target riscv64gc-unknown-linux-gnu").unwrap_err().contains("aarch64-"));
    assert!(wanted("--fast").is_err());
}

/// Reads a unit file: the values of each `Section.Name`.
fn unit(name: &str) -> BTreeMap<String, Vec<String>> {
    let text = String::from_utf8(source(&format!("systemd/{name}")).unwrap()).unwrap();
    let (mut section, mut all) = (String::new(), BTreeMap::<String, Vec<String>>::new());
    for line in text.lines().filter(|line| !line.is_empty() && !line.starts_with('#')) {
        if let Some(name) = line.strip_prefix('[') {
            section = name.trim_end_matches(']').to_owned();
        } else {
            let (name, value) = line.split_once('=').unwrap();
            all.entry(format!("{section}.{name}")).or_default().push(value.to_owned());
        }
    }
    all
}

/// Services, mounts and the process that moves the data are left alone when a daemon starts again,
/// and no daemon stays down.
#[test]
fn units_restart_the_daemons_and_nothing_else() {
    for name in ["crmd.service", "crm-blockd.service"] {
        let unit = unit(name);
        let value = |key: &str| unit[key].join(" ");
        assert_eq!(value("Service.KillMode"), "process", "{name}");
        assert_eq!(value("Service.OOMPolicy"), "continue", "{name}");
        assert_eq!(value("Service.Type"), "notify", "{name}");
        assert_eq!(value("Unit.StartLimitIntervalSec"), "0", "{name}");
        assert_eq!(value("Unit.ConditionPathExists"), "/etc/crm/node.yaml", "{name}");
        assert!(["always", "on-failure"].contains(&value("Service.Restart").as_str()), "{name}");
        // These would hide the mounts of a service, or delete the marks of this boot.
        let isolated = |key: &String| {
            ["Private", "Protect", "RuntimeDirectory"].iter().any(|word| key.contains(word))
        };
        assert!(!unit.keys().any(isolated), "{name}");
    }
    let blockd = unit("crm-blockd.service");
    assert_eq!(blockd["Service.RestartKillSignal"], ["SIGKILL"]);
    assert_eq!(blockd["Service.ExecReload"], ["/bin/sh -c 'kill -HUP ${MAINPID}'"]);
    for name in ["crmd.service", "crm-remote.service"] {
        assert_eq!(unit(name)["Service.LimitNOFILE"], ["1024:524288"], "{name}");
    }
    // With the defaults of systemd, a node cannot have more than about 140 volumes.
    assert_eq!(blockd["Service.LimitNOFILE"], ["524288"]);
    assert_eq!(blockd["Service.TasksMax"], ["infinity"]);
}

#[test]
fn services_leave_before_daemons_network_and_file_systems_stop() {
    let drain = unit("crm-drain.service");
    let after = drain["Unit.After"].join(" ");
    let after: Vec<&str> = after.split(' ').collect();
    for unit in ["crmd.service", "crm-blockd.service", "network-online.target", "local-fs.target"] {
        assert!(after.contains(&unit), "{unit}");
    }
    assert!(after.contains(&"blk-availability.service"));
    assert!(drain["Service.ExecStop"][0].contains("cluster stop --keep-daemons"));
    assert_eq!(drain["Service.RemainAfterExit"], ["yes"]);
    // A restart of crmd must not move services.
    for key in ["Unit.PartOf", "Unit.BindsTo", "Unit.Requires"] {
        assert!(!drain.contains_key(key), "{key}");
    }
    assert!(unit("crmd.service")["Unit.Wants"][0].contains("crm-drain.service"));
}

/// needrestart reads its configuration as Perl, and matches the names of units against the keys.
#[test]
fn needrestart_leaves_the_daemons_alone() {
    let script = r#"do $ARGV[0]; die $@ if $@;
        for $unit (qw(crmd crm-blockd crm-remote cron)) {
            print "$unit " if grep { "$unit.service" =~ /$_/ && !$nrconf{override_rc}{$_} }
                keys %{$nrconf{override_rc}};
        }"#;
    let file = root().join("packaging/needrestart/crm.conf");
    let spared = read(command("perl").args(["-e", script]).arg(file)).unwrap();
    assert_eq!(spared.trim(), "crmd crm-blockd crm-remote");
}

#[test]
fn shells_can_read_the_scripts() {
    let packaging = root().join("packaging");
    for script in SCRIPTS {
        exec::run(command("sh").arg("-n").arg(packaging.join("debian").join(script))).unwrap();
    }
    exec::run(command("bash").arg("-n").arg(packaging.join("completion/crm.bash"))).unwrap();
}

#[test]
fn links_of_pacemakers_tools_give_way_to_pacemaker() {
    let root = tempfile::tempdir().unwrap();
    let (bin, sbin) = (root.path().join("bin"), root.path().join("usr/sbin"));
    fs::create_dir_all(&bin).unwrap();
    fs::create_dir_all(&sbin).unwrap();
    // The program names the tools.
    fs::write(bin.join("crmx"), "#!/bin/sh\necho crm_mon cibadmin\n").unwrap();
    fs::set_permissions(bin.join("crmx"), Permissions::from_mode(0o755)).unwrap();
    fs::write(sbin.join("cibadmin"), "Pacemaker's").unwrap();
    let run = |script: &str, word: &str| {
        let script = source_path(script);
        let path = format!("{}:/usr/bin:/bin", bin.display());
        let mut sh = command("sh");
        read(sh.arg(script).arg(word).env("DPKG_ROOT", root.path()).env("PATH", path)).unwrap()
    };
    run("postinst", "triggered");
    assert_eq!(fs::read_link(sbin.join("crm_mon")).unwrap(), Path::new("../bin/crm"));
    assert_eq!(fs::read_to_string(sbin.join("cibadmin")).unwrap(), "Pacemaker's");
    run("prerm", "upgrade");
    assert!(fs::symlink_metadata(sbin.join("crm_mon")).is_ok());
    run("prerm", "remove");
    assert!(fs::symlink_metadata(sbin.join("crm_mon")).is_err());
    assert!(sbin.join("cibadmin").exists());
}

fn source_path(script: &str) -> PathBuf {
    root().join("packaging/debian").join(script)
}

/// The disk of a volume can be a file in the directory that a purge deletes.
#[test]
fn a_purge_deletes_the_state_of_the_node_and_no_disk() {
    let root = tempfile::tempdir().unwrap();
    let at = |path: &str| root.path().join(path);
    let state = [
        "raft.redb",
        "raft.snapshot",
        "birth",
        "incarnation",
        "takeover.json",
        "tokens.json",
        "timeline",
        "timeline.old",
        "running",
        "data.key",
        "departed",
        "20260101.departed/raft.redb",
        "given-up/1/raft.redb",
        "shadow/test.json",
        "volumes/r0.json",
        "volumes/r0.up",
        "block/r0.meta",
        "block/r0.disk",
        "block/r0.sums",
        "block/r0.pins",
    ];
    let state = state.map(|name| format!("var/lib/crm/{name}"));
    let enabled = "etc/systemd/system/multi-user.target.wants/crm-remote.service";
    let settings = ["etc/crm/node.yaml", "etc/crm/tls/ca.key", enabled].map(str::to_owned);
    let disks = ["disks/r0.img", "volumes/r1.img", "r2"].map(|name| format!("var/lib/crm/{name}"));
    let purge = || {
        let script = concat!(env!("CARGO_MANIFEST_DIR"), "/../packaging/debian/postrm");
        read(command("sh").arg(script).arg("purge").env("DPKG_ROOT", root.path())).unwrap()
    };
    let write = |files: &[String]| {
        for file in files {
            fs::create_dir_all(at(file).parent().unwrap()).unwrap();
            fs::write(at(file), "x").unwrap();
        }
    };
    write(&state);
    write(&settings);
    assert!(purge().contains("crm cluster remove"));
    assert!(!at("var/lib/crm").exists() && !at("etc/crm").exists() && !at(enabled).exists());
    write(&state);
    write(&disks);
    purge();
    assert!(disks.iter().all(|disk| at(disk).exists()));
    assert!(!state.iter().any(|file| at(file).exists()));
    assert_eq!(purge(), "", "a second purge has nothing to do");
}
