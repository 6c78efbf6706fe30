//! What the imported identity providers mean for permissions and bans.

use operator_migration::Difference::Wider;
use operator_migration::Plan;
use serde_json::Value;

fn planned_providers<'a>(plan: &'a Plan<'_>) -> impl Iterator<Item = &'a Value> {
    plan.spec["authentication"].as_array().into_iter().flatten()
}

pub(super) fn has_provider(plan: &Plan<'_>, kind: &str) -> bool {
    planned_providers(plan).any(|it| it[kind].is_object())
}

/// Whether a provider has taken over a SQL authoriser.
pub(super) fn has_acl_query(plan: &Plan<'_>) -> bool {
    planned_providers(plan)
        .any(|it| ["postgresql", "mysql"].iter().any(|kind| it[kind]["aclQuery"].is_string()))
}

/// Whether a login can bring its own ACL, which EMQX checks before every authoriser.
pub(super) fn has_login_acls(plan: &Plan<'_>) -> bool {
    has_provider(plan, "jwt") || has_provider(plan, "httpTemplate") || has_acl_query(plan)
}

/// Whether every provider reads the client attributes that its authenticator gives EMQX.
pub(super) fn reads_attributes(plan: &Plan<'_>) -> bool {
    planned_providers(plan).all(|it| it["httpTemplate"].is_object() || it["acceptAll"] == true)
}

/// Reports the restrictions by username if a token's subject replaces the name that a client sends.
pub(crate) fn report_username_rules(plan: &mut Plan<'_>) {
    if planned_providers(plan)
        .any(|it| it["jwt"].is_object() && it["jwt"]["usernameClaim"].is_null())
    {
        let text = "These restrict clients by username, but Dunlin takes a JWT client's username from its token. If a claim has the name that the client sends, add it to verify_claims with the value ${username}";
        plan.username_restrictions.iter().for_each(|item| plan.report.entry_for(Wider, text, item));
    }
}
