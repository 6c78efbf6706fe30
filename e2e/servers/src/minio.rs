//! MinIO, an S3 store with Object Lock.

use rustix::process::Signal;
use test_kit::{has, program};

use crate::server::{Server, Site, run};
use crate::{PASSWORD, USER};

/// MinIO without TLS. [`USER`] and [`PASSWORD`] are its keys.
pub struct Minio {
    /// The process.
    pub server: Server,
}

impl Minio {
    /// Starts the server; `None` if it or `curl` is not installed.
    pub fn start() -> Option<Self> {
        let (serve, site) = (program("minio").filter(|_| has(&["curl"]))?, Site::new());
        let arguments = format!("server --address 127.0.0.1:{} --certs-dir certs data", site.port);
        let mut serve = site.command(serve, &arguments);
        serve.envs([("MINIO_ROOT_USER", USER), ("MINIO_ROOT_PASSWORD", PASSWORD)]);
        serve.envs([("MINIO_UPDATE", "off"), ("MINIO_BROWSER", "off")]);
        Some(Self { server: site.serve(serve, "API:", Signal::KILL) })
    }

    /// Creates a bucket in which nobody can delete a version for a day.
    pub fn create_locked_bucket(&self, name: &str) {
        self.ask(name, "-X PUT -H x-amz-bucket-object-lock-enabled:true");
        let retention =
            "<DefaultRetention><Mode>COMPLIANCE</Mode><Days>1</Days></DefaultRetention>";
        let lock = format!(
            "<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled>\
             <Rule>{retention}</Rule></ObjectLockConfiguration>"
        );
        self.ask(&format!("{name}?object-lock="), &format!("-X PUT -d {lock}"));
    }

    /// Sends a signed request with these options of `curl`, and returns the answer.
    pub fn ask(&self, path: &str, options: &str) -> String {
        let arguments = format!(
            "-sS --noproxy * --fail-with-body --aws-sigv4 aws:amz:us-east-1:s3 -u {USER}:{PASSWORD}
             -H x-amz-content-sha256:UNSIGNED-PAYLOAD {options} http://{}/{path}",
            self.server.address()
        );
        run(&mut self.server.site.command("curl", &arguments), "")
    }
}
