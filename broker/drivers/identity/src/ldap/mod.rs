//! The LDAP identity provider, which searches for the user's entry and binds as it.

mod account_status;
mod connection;
mod dn;
mod groups;

use std::time::Duration;

use broker_config::{LdapFlavor, LdapSource};
use broker_logins::{Identity, ProviderRequest, ProviderResponse, Refusal};
use futures::future::BoxFuture;
use ldap3::{SearchEntry, ldap_escape};

use crate::driver::{ProviderClient, text_password};
use broker_remote::failure::{Failure, Result};
use broker_remote::pool::Pool;
use connection::{Binds, Search, Searches};
use dn::Dn;

const GENERIC_FILTER: &str = "(uid={username})";
const ACTIVE_DIRECTORY_FILTER: &str =
    "(&(objectClass=user)(|(sAMAccountName={username})(userPrincipalName={username})))";
/// An account's name in its domain, and in its forest.
const ACCOUNT_NAME: &str = "sAMAccountName";
const PRINCIPAL_NAME: &str = "userPrincipalName";
/// An empty list would ask for all attributes. Spec: RFC 4511 section 4.5.1.8.
const NO_ATTRIBUTES: &[&str] = &["1.1"];

pub(crate) struct Directory {
    config: LdapSource,
    user_filter: String,
    name_attribute: Option<String>,
    domain_dn: String,
    searches: Pool<Searches>,
    binds: Pool<Binds>,
}

impl Directory {
    pub(crate) fn new(config: &LdapSource, timeout: Duration) -> Result<Self> {
        for (key, filter) in [
            ("user_filter", &config.user_filter),
            ("group_filter", &config.group_filter),
            ("superuser_filter", &config.superuser_filter),
        ] {
            if filter.as_ref().is_some_and(|filter| ldap3::parse_filter(filter).is_err()) {
                return Err(Failure::Source(format!(
                    "{key} must be a filter such as {GENERIC_FILTER}"
                )));
            }
        }
        let (filter, attribute) = match config.flavor {
            LdapFlavor::Generic => (GENERIC_FILTER, "uid"),
            LdapFlavor::ActiveDirectory => (ACTIVE_DIRECTORY_FILTER, ACCOUNT_NAME),
        };
        let attribute = config.username_attribute.as_deref().unwrap_or(attribute);
        Ok(Self {
            user_filter: config.user_filter.as_deref().unwrap_or(filter).to_owned(),
            name_attribute: (!attribute.is_empty()).then(|| attribute.to_owned()),
            domain_dn: Dn::parse(&config.base_dn)
                .domain()
                .unwrap_or_else(|| config.base_dn.clone()),
            searches: Pool::new(Searches(config.clone(), timeout), config.connections_max),
            binds: Pool::new(Binds(config.clone(), timeout), config.connections_max),
            config: config.clone(),
        })
    }

    fn is_active_directory(&self) -> bool {
        self.config.flavor == LdapFlavor::ActiveDirectory
    }

    /// Strips `DOMAIN\` from the username; `None` if it specifies another domain.
    fn strip_domain<'a>(&self, username: &'a str) -> Option<&'a str> {
        match username.split_once('\\').filter(|_| self.is_active_directory()) {
            Some((named, login)) => {
                let is_ours =
                    self.config.domain.as_ref().is_none_or(|d| d.eq_ignore_ascii_case(named));
                (is_ours && !login.is_empty()).then_some(login)
            }
            None => Some(username),
        }
    }

    async fn search(
        &self,
        base: &str,
        filter: String,
        wanted: &[&str],
    ) -> Result<Vec<SearchEntry>> {
        let wanted = if wanted.is_empty() { NO_ATTRIBUTES } else { wanted };
        let attributes = wanted.iter().map(|&name| name.to_owned()).collect();
        self.searches.send(&Search { base: base.to_owned(), filter, attributes }).await
    }

    async fn find_user(&self, login: &str) -> Result<Option<SearchEntry>> {
        let mut wanted = account_status::ATTRIBUTES.to_vec();
        wanted.extend(self.name_attribute.as_deref());
        wanted.extend(self.is_active_directory().then_some(PRINCIPAL_NAME));
        wanted.extend(self.config.group_filter.is_none().then_some("memberOf"));
        let filter = render_filter(&self.user_filter, login, "");
        let mut found = self.search(&self.config.base_dn, filter, &wanted).await?;
        if found.len() > 1 {
            return Err(Failure::User(
                "user_filter matches several users; it must match one".into(),
            ));
        }
        Ok(found.pop())
    }

    /// Selects the username attribute. Account names are unique only within a domain, so a user
    /// outside the domain of `base_dn` is always identified by principal name.
    async fn name_attribute(&self, user: &SearchEntry) -> Result<Option<&str>> {
        let attribute = self.name_attribute.as_deref();
        let domain = Dn::parse(&user.dn).domain();
        if !attribute.is_some_and(|attribute| attribute.eq_ignore_ascii_case(ACCOUNT_NAME))
            || domain.is_none_or(|domain| domain.to_lowercase() == self.domain_dn.to_lowercase())
        {
            return Ok(attribute);
        }
        if self.config.username_attribute.is_none() {
            return Ok(Some(PRINCIPAL_NAME));
        }
        // Account names are explicitly configured, so they must be unique.
        if let Some(name) = account_status::values(user, ACCOUNT_NAME).first() {
            let filter = format!("(&(objectClass=user)({ACCOUNT_NAME}={}))", ldap_escape(name));
            if self.search(&self.config.base_dn, filter, &[]).await?.len() > 1 {
                return Err(Failure::User(format!(
                    "another domain has the same {ACCOUNT_NAME}; remove username_attribute, or set it to {PRINCIPAL_NAME}"
                )));
            }
        }
        Ok(attribute)
    }

    async fn identity(&self, user: &SearchEntry, login: &str) -> Result<Identity> {
        // Directories ignore case and spaces, so use the stored spelling as the username.
        let name = match self.name_attribute(user).await? {
            None => login,
            Some(attribute) => {
                account_status::values(user, attribute).first().ok_or_else(|| {
                    Failure::User(format!("the entry has no {attribute}; set username_attribute"))
                })?
            }
        };
        let mut identity =
            Identity { expires_at: account_status::expires_at(user), ..Identity::named(name) };
        self.add_groups(user, &mut identity).await?;
        if let Some(filter) = &self.config.superuser_filter {
            let found = self
                .search(&self.config.base_dn, render_filter(filter, name, &user.dn), &[])
                .await?;
            identity.is_superuser = found.len() == 1;
        }
        Ok(identity)
    }
}

impl ProviderClient for Directory {
    fn ask<'a>(
        &'a self,
        question: &'a ProviderRequest,
        now: u64,
    ) -> BoxFuture<'a, Result<ProviderResponse>> {
        Box::pin(async move {
            let Some(login) = self.strip_domain(&question.username) else {
                return Ok(ProviderResponse::NotMine);
            };
            let Some(user) = self.find_user(login).await? else {
                return Ok(ProviderResponse::NotMine);
            };
            if account_status::is_disabled(&user, now) {
                return Ok(ProviderResponse::Refused(Refusal::Disabled));
            }
            if question.password.is_some() {
                let password = text_password(question).unwrap_or_default().to_owned();
                if let Err(refusal) = self.binds.send(&(user.dn.clone(), password.into())).await? {
                    return Ok(ProviderResponse::Refused(refusal));
                }
            }
            self.identity(&user, login).await.map(ProviderResponse::Accepted)
        })
    }
}

/// Substitutes escaped values into a filter. Placeholders inside values are not expanded.
fn render_filter(filter: &str, username: &str, dn: &str) -> String {
    let parts = filter.split("{username}").map(|part| part.replace("{dn}", &ldap_escape(dn)));
    parts.collect::<Vec<_>>().join(&ldap_escape(username))
}
