//! Routes that rewind and delete a stream's consumer groups.

use axum::Json;
use broker_admin_api::{
    EntryDeleted, Reason, StreamGroupRequest, StreamGroupStatus, StreamRewindRequest,
};
use broker_core::state::{ConsumerOperation, Operation};
use broker_records::audit::truncate;

use super::scan::Scan;
use crate::AdminContext;
use crate::api_error::ApiError;
use crate::messages::{audit, commit};
use crate::route_definition::{Answer, Call};

pub(super) async fn rewind(
    Call(context, actor, body): Call<StreamRewindRequest>,
) -> Answer<StreamGroupStatus> {
    let StreamRewindRequest { name, group, start } = body;
    let scan = Scan::of(&context, &name, None)?;
    let (ids, end) = (scan.range(Some(&start), None)?, scan.stats.bounds.end);
    find(&context, &name, &group)?;
    let first = scan.run_blocking(move |scan| scan.visit_messages(&ids, None, |_| false)).await?;
    let offset = first.map_or(end, |(_, offset)| offset);
    audit(
        &actor,
        format!("rewound the group {} of the stream {name} to {start}", truncate(&group)),
    );
    let rewind = ConsumerOperation::Rewind { stream: &name, group: &group, offset };
    let is_done = commit(&context, &Operation::Reading(rewind)).await?;
    let status = find(&context, &name, &group)?;
    let lost = || ApiError::new(Reason::Unavailable, "the rewind failed: try again");
    is_done.then_some(Json(status)).ok_or_else(lost)
}

pub(super) async fn delete(
    Call(context, actor, body): Call<StreamGroupRequest>,
) -> Answer<EntryDeleted> {
    let StreamGroupRequest { name, group } = body;
    let Ok(status) = find(&context, &name, &group) else {
        return Ok(Json(EntryDeleted { deleted: false }));
    };
    if status.declared {
        let message = format!("the stream's definition lists {group:?}: remove it there first");
        return Err(ApiError::new(Reason::OwnedByAnother, message));
    }
    audit(&actor, format!("deleted the group {} of the stream {name}", truncate(&group)));
    let deletion = ConsumerOperation::DeleteGroup { stream: &name, group: &group };
    Ok(Json(EntryDeleted { deleted: commit(&context, &Operation::Reading(deletion)).await? }))
}

fn find(context: &AdminContext, name: &str, group: &str) -> Result<StreamGroupStatus, ApiError> {
    let found =
        context.kinds.integrations.stream_groups(name).into_iter().find(|it| it.name == group);
    found.ok_or_else(|| {
        ApiError::new(
            Reason::NotFound,
            format!("the stream {name} has no group {:?}", truncate(group)),
        )
    })
}
