//! The pid file and the ports file, for scripts and test harnesses.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use anyhow::Context;
use parking_lot::Mutex;
use primitives::json::is_empty;
use serde::Serialize;
use settings::Options;

/// The URLs of this server, as listed in the ports file.
#[serde_with::apply(_ => #[serde(skip_serializing_if = "is_empty")])]
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
pub struct Ports {
    pub nats: Vec<String>,
    pub monitoring: Vec<String>,
    pub cluster: Vec<String>,
    pub profile: Vec<String>,
    pub websocket: Vec<String>,
    pub leafnodes: Vec<String>,
    pub gateway: Vec<String>,
    pub mqtt: Vec<String>,
}

/// The URLs of one listener: one for each address of this host if it listens on all of them.
pub fn urls(scheme: &str, listener: SocketAddr) -> Vec<String> {
    let addresses = match listener.ip().is_unspecified() {
        false => vec![listener.ip()],
        true => {
            let interfaces = if_addrs::get_if_addrs().unwrap_or_else(|error| {
                tracing::warn!(%error, "cannot list network interfaces");
                Vec::new()
            });
            interfaces.iter().map(|interface| interface.ip()).collect()
        }
    };
    let url = |ip| format!("{scheme}://{}", SocketAddr::new(ip, listener.port()));
    addresses.into_iter().map(url).collect()
}

/// The files this process has written. Both are removed when it ends.
pub struct Files {
    ports: Ports,
    written: Mutex<Vec<PathBuf>>,
}

impl Files {
    pub fn new(ports: Ports) -> Self {
        Files {
            ports,
            written: Mutex::default(),
        }
    }

    /// Writes the files that the options name, and removes those they do not name any more.
    pub fn write(&self, options: &Options) -> anyhow::Result<()> {
        let ports_file = options.ports_file_dir.as_deref().map(ports_file);
        let pid = std::process::id().to_string();
        // A correct file is left alone, so that a full disk neither empties it nor fails a reload.
        if let Some(file) = &options.pid_file
            && !(file.is_file() && std::fs::read_to_string(file).is_ok_and(|text| text == pid))
        {
            std::fs::write(file, pid).with_context(|| format!("pid file {}", file.display()))?;
        }
        if let Some(file) = &ports_file {
            let ports = serde_json::to_string(&self.ports)?;
            // Not fatal: a launcher that waits for the file notices, and clients do not need it.
            if let Err(error) = std::fs::write(file, ports) {
                tracing::error!("Error writing ports file {}: {error}", file.display());
            }
        }
        self.keep_only(options.pid_file.iter().cloned().chain(ports_file).collect());
        Ok(())
    }

    pub fn remove(&self) {
        self.keep_only(Vec::new());
    }

    fn keep_only(&self, files: Vec<PathBuf>) {
        let mut written = self.written.lock();
        for file in written.iter().filter(|file| !files.contains(file)) {
            // The file may already be gone.
            std::fs::remove_file(file).ok();
        }
        *written = files;
    }
}

fn ports_file(dir: &Path) -> PathBuf {
    // Launchers know the name they started, which may be a symbolic link.
    let program = std::env::args_os().next().map(PathBuf::from);
    let name = program.as_ref().and_then(|path| path.file_name());
    let name = name.and_then(|name| name.to_str()).unwrap_or("nats-server");
    dir.join(format!("{name}_{}.ports", std::process::id()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_wildcard_listener_has_a_url_per_interface() {
        let urls = urls("tls", "0.0.0.0:1".parse().unwrap());
        assert!(urls.contains(&"tls://127.0.0.1:1".to_owned()), "{urls:?}");
    }

    #[test]
    fn files_follow_the_options_and_go_at_the_end() {
        let dir = std::env::temp_dir().join(format!("weir-files-{}", std::process::id()));
        std::fs::create_dir_all(&dir).unwrap();
        let files = Files::new(Ports {
            nats: urls("nats", "127.0.0.1:4222".parse().unwrap()),
            monitoring: urls("http", "[::1]:8222".parse().unwrap()),
            ..Ports::default()
        });
        let mut options = Options {
            pid_file: Some(dir.join("one.pid")),
            ports_file_dir: Some(dir.clone()),
            ..Options::default()
        };
        files.write(&options).unwrap();
        let pid = std::fs::read_to_string(dir.join("one.pid")).unwrap();
        assert_eq!(pid, std::process::id().to_string());
        let ports_file = files.written.lock().last().cloned().unwrap();
        let ports = std::fs::read_to_string(&ports_file).unwrap();
        let wanted = r#"{"nats":["nats://127.0.0.1:4222"],"monitoring":["http://[::1]:8222"]}"#;
        assert_eq!(ports, wanted);

        options.pid_file = Some(dir.join("two.pid"));
        options.ports_file_dir = None;
        files.write(&options).unwrap();
        assert!(!dir.join("one.pid").exists() && !ports_file.exists());
        assert!(dir.join("two.pid").exists());

        options.pid_file = Some(dir.join("nowhere/three.pid"));
        assert!(files.write(&options).is_err());
        assert!(dir.join("two.pid").exists(), "a failure changes nothing");

        files.remove();
        assert!(!dir.join("two.pid").exists());
        std::fs::remove_dir_all(&dir).unwrap();
    }
}
