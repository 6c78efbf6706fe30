//! `whoami`, `token` and `binding`: the roles of the admin API.

use anyhow::Result;
use broker_admin_api::{
    AdminRole, CertificateBinding, NameRequest, RoleChanged, TokenCreated, TokenRequest,
    TokenSummary, WhoAmI, path,
};
use clap::Subcommand;
use clap::builder::{PossibleValuesParser, TypedValueParser};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::json;

use super::broker_connections::Brokers;
use super::command_context::Session;
use super::output::{CommandOutput, columns, facts, relative};

/// The role displayed for a locked-out certificate.
const NO_ROLE: &str = "none";

#[derive(Debug, Subcommand)]
pub(super) enum TokenCommand {
    /// Create a token and print it. It can't be shown again.
    Create {
        /// The token name, shown in lists and the audit trail.
        name: String,
        /// The role that the token grants.
        #[arg(long, value_parser = role_parser())]
        role: AdminRole,
        /// The time until it expires, such as 12h or 365d [default: 90d].
        #[arg(long, value_name = "DURATION", value_parser = crate::args::parse_seconds)]
        lifetime: Option<u64>,
    },
    /// List the tokens, without their secrets.
    List,
    /// Remove a token from all brokers.
    Revoke {
        /// The token name.
        name: String,
    },
}

#[derive(Debug, Subcommand)]
pub(super) enum BindingCommand {
    /// Limit the role of all certificates with a given common name.
    Set {
        /// The common name; k8s:NAME for a Kubernetes user.
        name: String,
        /// The maximum role.
        #[arg(long, value_parser = role_parser(), required_unless_present = "lock_out")]
        role: Option<AdminRole>,
        /// Deny all access.
        #[arg(long, conflicts_with = "role")]
        lock_out: bool,
    },
    /// List the bindings.
    List,
    /// Remove a binding, restoring the certificates' original role.
    Remove {
        /// The common name.
        name: String,
    },
}

pub(super) fn role_parser() -> impl TypedValueParser<Value = AdminRole> {
    let names = PossibleValuesParser::new(AdminRole::ALL.map(AdminRole::as_str));
    names.try_map(|name| name.parse::<AdminRole>())
}

pub(super) async fn whoami(session: &Session) -> Result<CommandOutput> {
    let caller: WhoAmI = get_json(session, path::WHOAMI).await?;
    let text = facts([("Name", caller.name.clone()), ("Role", caller.role.to_string())]);
    Ok(CommandOutput { text, json: json!(caller), is_success: true })
}

pub(super) async fn run_token(session: &Session, command: &TokenCommand) -> Result<CommandOutput> {
    match command {
        TokenCommand::Create { name, role, lifetime } => {
            let request =
                TokenRequest { name: name.clone(), role: *role, lifetime_seconds: *lifetime };
            let created: TokenCreated = post_json(session, path::TOKENS, &request).await?;
            let end = relative(created.summary.expires_at);
            session.progress.note(&format!("the token expires {end}, and can't be shown again"));
            Ok(CommandOutput::success(&created.token, json!(created)))
        }
        TokenCommand::List => {
            let tokens: Vec<TokenSummary> = get_json(session, path::TOKENS).await?;
            let rows = tokens.iter().map(|TokenSummary { name, role, created_at, expires_at }| {
                [name.clone(), role.to_string(), relative(*created_at), relative(*expires_at)]
            });
            Ok(list_output(
                "tokens",
                columns(["NAME", "ROLE", "CREATED", "EXPIRES"], rows),
                &tokens,
            ))
        }
        TokenCommand::Revoke { name } => {
            let request = NameRequest { name: name.clone() };
            post_change(session, path::TOKENS_REVOKE, &request, format!("revoked the token {name}"))
                .await
        }
    }
}

pub(super) async fn run_binding(
    session: &Session,
    command: &BindingCommand,
) -> Result<CommandOutput> {
    let word = |role: Option<AdminRole>| role.map_or(NO_ROLE, AdminRole::as_str);
    match command {
        BindingCommand::Set { name, role, lock_out } => {
            let line = match lock_out {
                true => format!("the certificates of {name} are locked out"),
                false => {
                    format!("the certificates of {name} are limited to the role {}", word(*role))
                }
            };
            let request = CertificateBinding { name: name.clone(), role: *role };
            post_change(session, path::BINDINGS, &request, line).await
        }
        BindingCommand::List => {
            let all: Vec<CertificateBinding> = get_json(session, path::BINDINGS).await?;
            let rows = all.iter().map(|bound| [bound.name.clone(), word(bound.role).to_owned()]);
            Ok(list_output("bindings", columns(["NAME", "ROLE"], rows), &all))
        }
        BindingCommand::Remove { name } => {
            let line = format!("the certificates of {name} have their original role again");
            post_change(session, path::BINDINGS_REMOVE, &NameRequest { name: name.clone() }, line)
                .await
        }
    }
}

fn list_output(what: &str, table: String, items: &[impl Serialize]) -> CommandOutput {
    let text = if items.is_empty() { format!("there are no {what}\n") } else { table };
    CommandOutput { text, json: json!({"items": items}), is_success: true }
}

async fn post_change(
    session: &Session,
    path: &str,
    body: &(impl Serialize + Sync),
    line: String,
) -> Result<CommandOutput> {
    let changed: RoleChanged = post_json(session, path, body).await?;
    if !changed.enforced {
        session
            .progress
            .note("a broker has not confirmed the change; it will apply it when it catches up");
    }
    Ok(CommandOutput::success(&line, json!(changed)))
}

async fn get_json<T: DeserializeOwned>(session: &Session, path: &str) -> Result<T> {
    let brokers = Brokers::for_cluster(session, &session.cluster(None).await?).await?;
    brokers.get_json(brokers.most_up_to_date().await?, path).await
}

async fn post_json<T: DeserializeOwned>(
    session: &Session,
    path: &str,
    body: &(impl Serialize + Sync),
) -> Result<T> {
    let brokers = Brokers::for_cluster(session, &session.cluster(None).await?).await?;
    brokers.post_json(brokers.most_up_to_date().await?, path, body).await
}
