//! Starts on a data directory whose log is gone, or is Consul's.
use std::{
    fs,
    os::unix::fs::{PermissionsExt, symlink},
    path::{Path, PathBuf},
    process::Command,
};

use proconsul_server::{Bootstrap, migrate};

use super::support::{Cluster, set, stale};

/// Returns a stopped cluster of one that has the key `k`, and its data directory.
async fn stopped() -> (Cluster, PathBuf) {
    let mut cluster = Cluster::start(1, |_| ()).await;
    set(cluster.server(0), "k", "v").await;
    cluster.stop(0).await;
    let data_dir = cluster.setups[0].cluster.data_dir.clone();
    (cluster, data_dir)
}

async fn assert_refused(cluster: &Cluster) {
    let error = cluster.try_start(0).await.expect_err("it starts without its log");
    let text = proconsul_router::ErrorChain(&error).to_string();
    assert!(["has no Raft log", "Put the directory back", "new server"].iter().all(|it| text.contains(it)), "{text}");
}

#[tokio::test]
async fn a_server_that_has_had_a_log_starts_only_with_it_or_as_a_new_server() {
    let (mut cluster, data_dir) = stopped().await;
    let (raft, aside) = (data_dir.join("raft"), data_dir.with_extension("raft"));
    let id = fs::read_to_string(data_dir.join("node-id")).unwrap();
    fs::rename(&raft, &aside).unwrap();
    assert_refused(&cluster).await;
    // A volume that is not mounted leaves an empty directory. Each start must find it as the one before did.
    fs::create_dir(&raft).unwrap();
    for bootstrap in [Bootstrap::Join, Bootstrap::Expect(3), Bootstrap::Alone] {
        cluster.setups[0].cluster.bootstrap = bootstrap;
        assert_refused(&cluster).await;
    }
    fs::rename(&aside, &raft).unwrap();
    cluster.resume(0).await;
    cluster.settled().await;
    assert_eq!((cluster.raft(0).id(), stale(cluster.server(0), "k").await), (&*id, "v".into()));

    cluster.stop(0).await;
    fs::rename(&data_dir, &aside).unwrap();
    cluster.resume(0).await;
    assert_ne!(cluster.raft(0).id(), id);
}

#[tokio::test]
async fn a_server_whose_log_was_consuls_does_not_start_without_it() {
    let (cluster, data_dir) = stopped().await;
    migrate::to_consul(&data_dir).unwrap();
    fs::remove_dir_all(data_dir.join("raft")).unwrap();
    assert!(migrate::inspect(&cluster.setups[0].cluster, None).is_err(), "the doctor sees it too");
    assert_refused(&cluster).await;
}

#[tokio::test]
async fn a_first_start_that_ended_before_it_had_a_log_is_repeated() {
    const ID: &str = "5d6e7f80-1a2b-4c3d-8e4f-0123456789ab";
    let cluster = Cluster::start(1, |setup| {
        fs::create_dir_all(setup.cluster.data_dir.join("raft/log.tmp")).unwrap();
        fs::write(setup.cluster.data_dir.join("node-id"), ID).unwrap();
    })
    .await;
    assert_eq!(cluster.raft(0).id(), ID);
}

#[tokio::test]
async fn an_import_closes_consuls_files_to_other_users_wherever_they_are() {
    let archive = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/released/data/consul-1.21.4-wal.tar.gz");
    let open = |path: &Path| fs::set_permissions(path, fs::Permissions::from_mode(0o755)).unwrap();
    let directories = |data_dir: &Path| ["raft", "wal", "snapshots"].map(|name| data_dir.join(name));
    let mut cluster = Cluster::start(1, |setup| {
        let data_dir = &setup.cluster.data_dir;
        fs::create_dir(data_dir).unwrap();
        assert!(Command::new("tar").arg("-oxzf").arg(&archive).arg("-C").arg(data_dir).status().unwrap().success());
        for name in ["wal", "snapshots"] {
            fs::rename(data_dir.join("raft").join(name), data_dir.join(name)).unwrap();
            symlink(data_dir.join(name), data_dir.join("raft").join(name)).unwrap();
        }
        directories(data_dir).iter().for_each(|path| open(path));
        setup.config.node_name = "old".into();
    })
    .await;
    let directories = directories(&cluster.setups[0].cluster.data_dir);
    let modes = || directories.each_ref().map(|path| path.metadata().unwrap().permissions().mode() & 0o777);
    assert_eq!(modes(), [0o700; 3]);

    // The import may be long ago, or may have been killed at its end.
    cluster.stop(0).await;
    directories.iter().for_each(|path| open(path));
    cluster.resume(0).await;
    assert_eq!(modes(), [0o700; 3]);
}
