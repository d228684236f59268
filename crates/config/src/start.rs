//! Turns a loaded configuration into the arguments of `Server::start_with_setup`.
use std::{
    fs::{DirBuilder, File},
    io,
    os::unix::fs::DirBuilderExt,
    path::Path,
};

use proconsul_http::Address;
use proconsul_server::{
    Config, ListenAt, PortAt, Setup,
    internal::{check_output, restoring},
};

use crate::Loaded;

impl Loaded {
    /// Returns the server's settings, including its admin listeners.
    pub fn server_config(&self) -> Config {
        Config { admin: self.admin.listeners(), ..self.server.clone() }
    }

    /// Returns the settings of gossip, the cluster, ACLs and the service mesh. To serve metrics, set `recorded` in the result.
    pub fn setup(&self) -> Setup {
        let mut setup = Setup::default();
        setup.gossip = Some(self.gossip.clone());
        setup.cluster = self.cluster.as_ref().map(|cluster| cluster.config.clone());
        setup.features = self.features.clone();
        setup.grpc_max_conns_per_client = self.grpc_max_conns_per_client;
        setup.ecdh_curves = self.node.ecdh_curves.of_rpc();
        setup.expiry_thresholds = self.node.certificate_telemetry.thresholds();
        setup.disable_coordinates = self.parts.agent.disable_coordinates;
        match &self.parts.restore {
            Some(snapshot) => restoring(setup, snapshot.clone()),
            None => setup,
        }
    }

    /// Returns the directory in which the node keeps its state; `None`: it keeps its state in memory, even if `data_dir` is set.
    pub fn state_dir(&self) -> Option<&Path> {
        self.admin.data_dir.as_deref().filter(|_| self.cluster.is_some() || self.client.is_some())
    }

    /// Creates `data_dir`, readable by its owner only, if the key is set and the directory is missing. Call it before the server starts.
    ///
    /// The parent of each new directory is synced. Otherwise a power cut could remove the directory, and acknowledged writes with it.
    ///
    /// # Errors
    /// A directory cannot be created or synced. The error names the path.
    pub fn create_data_dir(&self) -> io::Result<()> {
        let Some(directory) = &self.admin.data_dir else { return Ok(()) };
        let create = || {
            let directory = std::path::absolute(directory)?;
            let new = directory.ancestors().take_while(|ancestor| !ancestor.exists()).count();
            DirBuilder::new().recursive(true).mode(0o700).create(&directory)?;
            directory.ancestors().skip(1).take(new).try_for_each(|parent| File::open(parent)?.sync_all())
        };
        create().map_err(|cause| {
            let text = format!("failed to make the data directory {} (data_dir): {cause}", directory.display());
            io::Error::new(cause.kind(), text)
        })
    }
}

/// Checks that the log file, the pid file and the unix sockets can be created, and creates none.
///
/// # Errors
/// Names the first that cannot, with its key.
pub fn check_outputs(loaded: &Loaded) -> io::Result<()> {
    loaded.log.file.iter().try_for_each(|path| check_output("log_file", path))?;
    loaded.node.pid_file.iter().try_for_each(|path| check_output("pid_file", path))?;
    for endpoint in &loaded.parts.http.endpoints {
        if let Address::Unix(path) = &endpoint.address {
            check_output("addresses", path)?;
        }
    }
    let server = &loaded.server;
    let grpc = [(server.grpc, &server.grpc_listen), (server.grpc_tls, &server.grpc_tls_listen)];
    for place in grpc.into_iter().filter(|(port, _)| *port != PortAt::Off).flat_map(|(_, places)| places) {
        if let ListenAt::Unix(path) = place {
            check_output("addresses", path)?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::{fs, os::unix::fs::PermissionsExt};

    use proconsul_server::Bootstrap;

    use crate::{Mode, read};

    #[test]
    fn files_give_all_that_a_clustered_server_starts_with() {
        let folder = tempfile::tempdir().unwrap();
        let (file, data_dir) = (folder.path().join("server.hcl"), folder.path().join("new/data"));
        let text = format!(
            "data_dir = {data_dir:?}\nbind_addr = \"127.0.0.1\"\nbootstrap_expect = 3\nprimary_datacenter = \"east\"\n\
             ports {{ admin = -1 }}\nlimits {{ grpc_max_conns_per_client = 7 }}\n"
        );
        fs::write(&file, text).unwrap();
        let loaded = read(&[file], Mode::Clustered).unwrap();
        assert!(!data_dir.exists(), "reading writes nothing");
        loaded.create_data_dir().unwrap();
        assert_eq!(fs::metadata(&data_dir).unwrap().permissions().mode() & 0o777, 0o700);

        let socket = data_dir.join("admin.sock");
        assert_eq!(format!("{:?}", loaded.server_config().admin), format!("[Socket({socket:?})]"));
        let setup = loaded.setup();
        assert!(setup.gossip.is_some());
        assert_eq!((setup.features.primary_datacenter.as_str(), setup.grpc_max_conns_per_client), ("east", Some(7)));
        let cluster = setup.cluster.unwrap();
        assert_eq!(cluster.data_dir, data_dir);
        assert!(matches!(cluster.bootstrap, Bootstrap::Expect(3)));
    }
}
