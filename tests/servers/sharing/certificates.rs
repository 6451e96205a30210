//! Gives sessions an `x509` identity: `openssl` carries their plain connections to the secure port.

use std::net::TcpListener;
use std::os::fd::OwnedFd;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::thread;

use super::workload::SUBJECTS;

pub const SUPERUSER: &str = SUBJECTS[2];

/// The paths are relative to the server's directory.
pub fn settings(port: u16) -> String {
    format!(
        "secureClientPort={port}\nsecureClientPortAddress=127.0.0.1\n\
         ssl.keyStore.location=CN=server.pem\nssl.trustStore.location=ca.pem\n\
         X509AuthenticationProvider.superUser={SUPERUSER}\n"
    )
}

/// Writes `ca.pem`, and `SUBJECT.pem` for the server and each client.
pub fn issue(dir: &Path) {
    let script = "new='openssl req -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes'
        echo subjectAltName=IP:127.0.0.1 > extensions
        $new -x509 -subj /CN=ca -keyout ca.key -out ca.pem
        for subject in CN=server $@; do
            $new -subj /$subject -keyout $subject.pem -out request
            openssl x509 -req -in request -CA ca.pem -CAkey ca.key -extfile extensions \
                >> $subject.pem
        done";
    let output = Command::new("sh")
        .args(["-ec", script, "sh"])
        .args(SUBJECTS)
        .current_dir(dir)
        .output()
        .unwrap();
    assert!(output.status.success(), "{output:?}");
}

pub struct SecurePort {
    pub port: u16,
    /// With the certificates.
    pub dir: PathBuf,
}

impl SecurePort {
    /// Returns a port for one connection. The tunnel ends when either side closes.
    pub fn tunnel(&self, subject: &str) -> u16 {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let port = listener.local_addr().unwrap().port();
        let mut command = Command::new("openssl");
        command
            .args(["s_client", "-quiet", "-no_ign_eof", "-nocommands", "-CAfile", "ca.pem"])
            .args(["-connect", &format!("127.0.0.1:{}", self.port)])
            .args(["-cert", &format!("{subject}.pem")])
            .current_dir(&self.dir)
            .stderr(Stdio::null());
        thread::spawn(move || {
            let (socket, _) = listener.accept().unwrap();
            socket.set_nodelay(true).unwrap();
            let socket = OwnedFd::from(socket);
            command.stdin(socket.try_clone().unwrap()).stdout(socket).status().unwrap();
        });
        port
    }
}
