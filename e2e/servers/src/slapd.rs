//! An OpenLDAP test server.

use broker_config::LdapSource;
use rustix::process::Signal;
use test_kit::program;

use crate::PASSWORD;
use crate::server::{Server, Site, run};

const SUFFIX: &str = "dc=example,dc=org";
const ADMINISTRATOR: &str = "cn=broker,dc=example,dc=org";

/// A directory with `ou=people` and `ou=groups` in `dc=example,dc=org`. [`Server::port`] offers
/// StartTLS.
pub struct Slapd {
    /// The process.
    pub server: Server,
}

impl Slapd {
    /// Starts the server; `None` if it is not installed.
    pub fn start() -> Option<Self> {
        program("ldapmodify")?;
        let (slapd, site) = (program("slapd")?, Site::new());
        site.write("slapd.conf", &include_str!("slapd.conf").replace("{password}", PASSWORD));
        let mut serve = site.command(slapd, "-f slapd.conf -d none -h");
        serve.arg(format!("ldap://127.0.0.1:{} ldaps://127.0.0.1:{}", site.port, site.tls_port));
        let this = Self { server: site.serve(serve, "slapd starting", Signal::KILL) };
        this.modify(&format!(
            "dn: {SUFFIX}\nobjectClass: domain\n\n\
             dn: ou=people,{SUFFIX}\nobjectClass: organizationalUnit\n\n\
             dn: ou=groups,{SUFFIX}\nobjectClass: organizationalUnit\n"
        ));
        Some(this)
    }

    /// Applies LDIF. An entry without `changetype` is added.
    pub fn modify(&self, ldif: &str) {
        let address = self.server.address();
        let arguments = format!("-a -x -M -H ldap://{address} -D {ADMINISTRATOR} -w {PASSWORD}");
        run(&mut self.server.site.command("ldapmodify", &arguments), ldif);
    }

    /// The LDIF of `uid=NAME,ou=people,dc=example,dc=org`.
    pub fn user(name: &str, password: &str) -> String {
        format!(
            "dn: uid={name},ou=people,{SUFFIX}\nobjectClass: inetOrgPerson\n\
             cn: {name}\nsn: {name}\nuserPassword: {password}\n\n"
        )
    }

    /// The LDIF of `cn=NAME,ou=groups,dc=example,dc=org`, with at least one member.
    pub fn group(name: &str, member_dns: &[&str]) -> String {
        let members = member_dns.join("\nmember: ");
        format!(
            "dn: cn={name},ou=groups,{SUFFIX}\nobjectClass: groupOfNames\nmember: {members}\n\n"
        )
    }

    /// An identity provider that queries this server over TLS.
    pub fn source(&self) -> LdapSource {
        LdapSource {
            url: format!("ldaps://127.0.0.1:{}", self.server.site.tls_port),
            bind_dn: Some(ADMINISTRATOR.into()),
            bind_password: Some(PASSWORD.into()),
            base_dn: format!("ou=people,{SUFFIX}"),
            tls: self.server.tls(),
            ..LdapSource::default()
        }
    }
}
