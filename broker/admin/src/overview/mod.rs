//! Routes for the cluster health overview and the operator's diagnosis.

use std::sync::Mutex;
use std::time::Instant;

use axum::{Extension, Json};
use broker_admin_api::AdminRole::{Administrator, Viewer};
use broker_admin_api::latest::BrokerStatus;
use broker_admin_api::{
    BrokerLoad, DiagnosisReport, Gathered, IntegrationKind, OperatorFinding, Overview,
    ReceivedDiagnosis, SilentBroker, path,
};
use broker_config::Config;
use broker_integration_spec::BridgeRecord;
use broker_kinds::registry::problems;
use broker_problems::HealthInputs;
use broker_process::poison_free_lock::lock;
use broker_records::Actor;
use serde::{Deserialize, Serialize};

use super::api_error::ApiError;
use super::peer_query::{PeerQuery, QueryHandler, everywhere};
use super::route_definition::{Answer, Call, Route, get, post};
use super::{AdminContext, status};
use crate::metrics_history::{Row, since_1970};

/// Longer finding texts are truncated.
const TEXT_BYTES_MAX: usize = 2_000;

pub(super) fn routes() -> Vec<Route> {
    vec![
        get(Viewer, path::OVERVIEW, overview, "Returns cluster health and prioritised problems."),
        post(Administrator, path::DIAGNOSIS, diagnose, "Stores the operator's findings."),
    ]
}

pub(super) fn questions() -> Vec<QueryHandler> {
    vec![QueryHandler::of::<Reports>()]
}

/// The operator's latest findings, with the time of their arrival.
#[derive(Default)]
pub(super) struct Diagnosis(Mutex<Option<(Instant, Vec<OperatorFinding>)>>);

/// One broker's part of the overview.
#[derive(Clone, Serialize, Deserialize)]
struct Report {
    status: BrokerStatus,
    hears_leader: bool,
    numbers: Row,
    has_rates: bool,
    /// Whether a capacity limit recently caused message loss.
    is_losing: bool,
    diagnosis: Option<ReceivedDiagnosis>,
}

#[derive(Serialize, Deserialize)]
struct Reports;

impl PeerQuery for Reports {
    const NAME: &'static str = "overview";
    type Part = Report;

    async fn answer(self, context: &AdminContext, _: &Actor) -> Result<Report, ApiError> {
        let (numbers, has_rates) = context.history.now();
        let diagnosis = lock(&context.diagnosis.0).clone();
        let (mut status, policy) = (status::read(context), context.records.current());
        for bridge in status.integrations.iter_mut().filter(|of| of.kind == IntegrationKind::Bridge)
        {
            // A suspended bridge is not expected to be connected.
            let is_suspended =
                || policy.get(&bridge.name).is_some_and(|BridgeRecord(of)| of.remote.suspended);
            if bridge.connected == Some(false) && is_suspended() {
                bridge.connected = None;
            }
        }
        Ok(Report {
            status,
            hears_leader: context.meta.status().hears_leader,
            numbers,
            has_rates,
            is_losing: context.history.is_losing(),
            diagnosis: diagnosis.map(|(at, findings)| ReceivedDiagnosis {
                age_seconds: at.elapsed().as_secs(),
                findings,
            }),
        })
    }
}

async fn overview(
    context: AdminContext,
    Extension(actor): Extension<Actor>,
) -> Answer<Gathered<Overview>> {
    let parts = everywhere(&context, &actor, Reports).await?;
    let (reports, silent) = (Vec::from_iter(parts.given.into_values()), parts.silent);
    let (Config { cluster, console, .. }, broker) = (&*context.config, context.links.name());
    let now = i64::try_from(since_1970().as_secs()).unwrap_or(i64::MAX);
    let facts = facts(&reports, &silent, cluster.is_none(), now);
    let [failures, mut warnings] = problems(&facts);
    warnings.extend(super::orphans::recent(&context).iter().map(super::orphans::problem));
    let (health, problems) = facts.evaluate([failures, warnings]);
    let feature_level = (*context.meta.feature_level().borrow()).into();
    let answer = Overview {
        cluster: cluster.as_ref().map_or(broker, |cluster| &cluster.name).to_owned(),
        broker: broker.to_owned(),
        standalone: facts.is_alone,
        read_only: console.read_only,
        feature_level,
        has_quorum: facts.has_quorum,
        health,
        problems,
        brokers: reports.iter().map(load).collect(),
        totals: Row::sum(reports.iter().map(|of| &of.numbers)).unwrap_or_default().totals(),
        diagnosis: facts.diagnosis.cloned(),
    };
    Ok(Json(Gathered { answer, silent }))
}

fn facts<'a>(
    reports: &'a [Report],
    silent: &'a [SilentBroker],
    is_alone: bool,
    now: i64,
) -> HealthInputs<'a> {
    let statuses = reports.iter().map(|it| &it.status).collect();
    let has_quorum = reports.iter().any(|it| it.hears_leader);
    let is_losing = reports.iter().any(|it| it.is_losing);
    let diagnosis = reports.iter().flat_map(|it| &it.diagnosis).min_by_key(|it| it.age_seconds);
    HealthInputs { statuses, silent, has_quorum, is_losing, diagnosis, is_alone, now }
}

fn load(Report { status, numbers, has_rates, .. }: &Report) -> BrokerLoad {
    BrokerLoad {
        name: status.name.clone(),
        role: status.raft.role,
        state: status.state,
        version: status.version.clone(),
        ready: status.ready,
        ready_message: status.ready_message.clone(),
        connections: status.connections,
        sessions: status.sessions,
        usage: status.usage.unwrap_or_default(),
        uptime_seconds: status.uptime_seconds,
        rates: has_rates.then(|| numbers.rates()),
    }
}

/// Not audited: reports arrive every few minutes and change no persistent state.
async fn diagnose(Call(context, _, body): Call<DiagnosisReport>) -> Answer<ReceivedDiagnosis> {
    let DiagnosisReport { mut findings } = body;
    findings.truncate(DiagnosisReport::FINDINGS_MAX);
    for OperatorFinding { object, message, next_step } in &mut findings {
        for text in [object, message].into_iter().chain(next_step) {
            text.truncate(text.floor_char_boundary(TEXT_BYTES_MAX));
        }
    }
    *lock(&context.diagnosis.0) = Some((Instant::now(), findings.clone()));
    Ok(Json(ReceivedDiagnosis { age_seconds: 0, findings }))
}

#[cfg(test)]
mod tests;
