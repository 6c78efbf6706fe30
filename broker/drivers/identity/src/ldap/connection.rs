//! LDAP connections. A bind changes a connection's identity, so searches use separate connections.

use std::time::Duration;

use broker_config::{LdapSource, TlsMode};
use broker_logins::Refusal;
use ldap3::{Ldap, LdapConnAsync, LdapConnSettings, Scope, SearchEntry};
use zeroize::Zeroizing;

use super::account_status;
use crate::user_entry::{ITEMS_MAX, check_count};
use broker_remote::failure::{Failure, Result};
use broker_remote::net::SocketTask;
use broker_remote::pool::Protocol;
use broker_remote::secret_files::read_secret;
use broker_remote::tls::client_config;

const SIZE_LIMIT_EXCEEDED: u32 = 4;

type Connection = (Ldap, SocketTask);

async fn open(config: &LdapSource, timeout: Duration) -> Result<Connection> {
    let mut settings = LdapConnSettings::new();
    if config.tls.mode != TlsMode::Disable || config.url.starts_with("ldaps:") {
        settings = settings.set_starttls(true).set_config(client_config(&config.tls).await?.into());
    }
    // The library hangs if the server disconnects on StartTLS, as an ldaps port does. This timeout
    // is shorter than the request's, so that the advice is logged.
    let opening = LdapConnAsync::with_settings(settings, &config.url);
    let advice = "connection timed out: check the address, and use ldaps:// for a TLS port";
    let opened = tokio::time::timeout(timeout * 9 / 10, opening).await;
    let (socket, ldap) = opened.map_err(|_| Failure::Source(advice.into()))??;
    Ok((ldap, SocketTask::spawn(socket.drive())))
}

/// A search in a subtree.
pub(super) struct Search {
    pub(super) base: String,
    pub(super) filter: String,
    pub(super) attributes: Vec<String>,
}

/// Runs searches as the broker's account, with the provider's timeout.
pub(super) struct Searches(pub(super) LdapSource, pub(super) Duration);

impl Protocol for Searches {
    type Connection = Connection;
    type Request = Search;
    type Reply = Vec<SearchEntry>;

    fn address(&self) -> &str {
        &self.0.url
    }

    async fn connect(&self) -> Result<Connection> {
        let (mut ldap, socket) = open(&self.0, self.1).await?;
        if let (Some(dn), Some(password)) = (&self.0.bind_dn, &self.0.bind_password) {
            let (dn, password) = (read_secret(dn).await?, read_secret(password).await?);
            if password.is_empty() {
                return Err(Failure::Source("bind_password is empty".into()));
            }
            let result = ldap.simple_bind(&dn, &password).await?;
            result
                .success()
                .map_err(|e| Failure::from(e).context("check bind_dn and bind_password"))?;
        }
        Ok((ldap, socket))
    }

    async fn exchange(&self, (ldap, _): &mut Connection, search: &Search) -> Result<Self::Reply> {
        let Search { base, filter, attributes } = search;
        let mut stream =
            ldap.streaming_search(base, Scope::Subtree, filter, attributes.clone()).await?;
        let mut entries = Vec::new();
        while let Some(item) = stream.next().await? {
            // Active Directory adds referrals to every search from a domain's root.
            if !item.is_ref() && !item.is_intermediate() {
                entries.push(SearchEntry::construct(item));
                check_count(entries.len(), ITEMS_MAX)?;
            }
        }
        let result = stream.finish().await;
        let fault = || format!("the search in {base} failed: {result}");
        match result.rc {
            0 => Ok(entries),
            SIZE_LIMIT_EXCEEDED => Err(Failure::User(fault())),
            _ => Err(Failure::Source(fault())),
        }
    }
}

/// Checks a user's password by a bind with its distinguished name.
pub(super) struct Binds(pub(super) LdapSource, pub(super) Duration);

impl Protocol for Binds {
    type Connection = Connection;
    type Request = (String, Zeroizing<String>);
    type Reply = Result<(), Refusal>;

    fn address(&self) -> &str {
        &self.0.url
    }

    async fn connect(&self) -> Result<Connection> {
        open(&self.0, self.1).await
    }

    async fn exchange(
        &self,
        (ldap, _): &mut Connection,
        (dn, password): &Self::Request,
    ) -> Result<Self::Reply> {
        // Such a bind is anonymous, and succeeds. Some servers truncate a password at NUL. Spec:
        // RFC 4513 section 5.1.2.
        if dn.is_empty() || password.is_empty() || password.contains('\0') {
            return Ok(Err(Refusal::WrongPassword));
        }
        let result = ldap.simple_bind(dn, password).await?;
        if let Some(refusal) = account_status::classify_bind_error(result.rc, &result.text) {
            return Ok(Err(refusal));
        }
        result.success()?;
        Ok(Ok(()))
    }
}
