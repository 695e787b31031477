//! The limit of open files. It belongs to the whole process, so this test has its own.

use crm_agents::exec::{self, Job};
use nix::sys::resource::{Resource, getrlimit, setrlimit};
use std::time::Duration;

#[tokio::test]
async fn the_daemon_raises_its_limit_and_agents_keep_the_old_one() {
    let (_, most) = getrlimit(Resource::RLIMIT_NOFILE).unwrap();
    setrlimit(Resource::RLIMIT_NOFILE, 500, most).unwrap();
    exec::allow_many_files();
    assert_eq!(getrlimit(Resource::RLIMIT_NOFILE).unwrap(), (most, most));
    let args = vec!["-c".to_owned(), "ulimit -n".to_owned()];
    let job = Job { program: "/bin/sh".to_owned(), args, ..Job::default() };
    assert_eq!(exec::run(&job, Duration::from_secs(20)).await.stdout, "500\n");
}
