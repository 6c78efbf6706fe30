//! The routes of the list of revoked certificates.

use axum::extract::State;
use axum::{Extension, Json};
use broker_admin_api::Reason;
use broker_policy::{Edit, Policy};
use broker_records::{Actor, Owner};
use broker_revocation::{ListChanges, ListQuery, REVOCATION_LEVEL, RevokeRequest, Revoked};

use super::AdminContext;
use super::refusal::Refusal;
use super::routes::{Answer, Body};

pub(super) async fn revoke(
    State(context): State<AdminContext>,
    Extension(actor): Extension<Actor>,
    body: Body<RevokeRequest>,
) -> Answer<Revoked> {
    let Json(request) = body?;
    let level = u32::from(*context.meta.feature_level().borrow());
    if level < REVOCATION_LEVEL {
        let message = format!(
            "revocation needs feature level {REVOCATION_LEVEL}, and the cluster is at {level}: finish \
             the upgrade of all brokers, and remove cluster.feature_level_max if it is set"
        );
        return Err(Refusal::new(Reason::FeatureLevelTooLow, message));
    }
    let now = jiff::Timestamp::now().as_second();
    let plan = |policy: &Policy| match broker_revocation::revoke(policy, &request.certificates, now)
    {
        Ok((edit, added)) => (edit, Ok(added)),
        Err(message) => (Edit::new(Owner::Console), Err(message)),
    };
    let edited = context.records.edit(&actor, plan).await?;
    let added = edited.value.map_err(|message| Refusal::new(Reason::InvalidField, message))?;
    let enforced = !request.no_wait && context.records.enforced(edited.serial).await.is_empty();
    Ok(Json(Revoked { added, enforced }))
}

pub(super) async fn list(
    State(context): State<AdminContext>,
    body: Body<ListQuery>,
) -> Answer<ListChanges> {
    let Json(query) = body?;
    // The operator would sign a CRL without the entries that a lagging copy lacks.
    let policy = context.records.fresh().await?;
    Ok(Json(tokio::task::spawn_blocking(move || query.answer(&policy)).await?))
}
