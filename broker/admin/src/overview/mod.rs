//! Routes for the cluster health overview and the operator's diagnosis.

use std::sync::Mutex;
use std::time::Instant;

use axum::{Extension, Json};
use broker_admin_api::AdminRole::{Administrator, Viewer};
use broker_admin_api::{
    BrokerLoad, BrokerStatus, DiagnosisReport, Gathered, IntegrationKind, OperatorFinding,
    Overview, ReceivedDiagnosis, SilentBroker, path,
};
use broker_config::Config;
use broker_integration_spec::BridgeRecord;
use broker_kinds::registry::problems;
use broker_problems::HealthInputs;
use broker_process::poison_free_lock::lock;
use broker_records::Actor;
use serde::{Deserialize, Serialize};

use super::api_error::ApiError;
use super::peer_query::{PeerQuery, QueryHandler, query_all};
use super::route_definition::{Answer, Call, Route, get, post};
use super::{AdminContext, status};
use crate::metrics_history::{Row, unix_time};

/// Longer finding texts are truncated.
const TEXT_BYTES_MAX: usize = 2_000;

pub(super) fn routes() -> Vec<Route> {
    vec![
        get(Viewer, path::OVERVIEW, overview, "Returns cluster health and prioritised problems."),
        post(Administrator, path::DIAGNOSIS, receive_diagnosis, "Stores the operator's findings."),
    ]
}

pub(super) fn query_handlers() -> Vec<QueryHandler> {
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
        let (numbers, has_rates) = context.history.current_sample();
        let diagnosis = lock(&context.diagnosis.0).clone();
        let (mut status, policy) = (status::collect_status(context), context.records.current());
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
            hears_leader: context.raft.status().has_leader_contact,
            numbers,
            has_rates,
            is_losing: context.history.has_recent_loss(),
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
    let parts = query_all(&context, &actor, Reports).await?;
    let (reports, silent) = (Vec::from_iter(parts.by_broker.into_values()), parts.unresponsive);
    let (Config { cluster, console, .. }, broker) = (&*context.config, context.links.name());
    let now = i64::try_from(unix_time().as_secs()).unwrap_or(i64::MAX);
    let facts = health_inputs(&reports, &silent, cluster.is_none(), now);
    let [failures, mut warnings] = problems(&facts);
    warnings.extend(super::orphans::recent(&context).iter().map(super::orphans::orphan_warning));
    let (health, problems) = facts.evaluate([failures, warnings]);
    let feature_level = (*context.raft.feature_level().borrow()).into();
    let answer = Overview {
        cluster: cluster.as_ref().map_or(broker, |cluster| &cluster.name).to_owned(),
        broker: broker.to_owned(),
        standalone: facts.is_standalone,
        read_only: console.read_only,
        feature_level,
        has_quorum: facts.has_quorum,
        health,
        problems,
        brokers: reports.iter().map(broker_load).collect(),
        totals: Row::sum(reports.iter().map(|of| &of.numbers)).unwrap_or_default().totals(),
        diagnosis: facts.diagnosis.cloned(),
    };
    Ok(Json(Gathered { answer, silent }))
}

fn health_inputs<'a>(
    reports: &'a [Report],
    unresponsive: &'a [SilentBroker],
    is_standalone: bool,
    now: i64,
) -> HealthInputs<'a> {
    let statuses = reports.iter().map(|it| &it.status).collect();
    let has_quorum = reports.iter().any(|it| it.hears_leader);
    let is_dropping = reports.iter().any(|it| it.is_losing);
    let diagnosis = reports.iter().flat_map(|it| &it.diagnosis).min_by_key(|it| it.age_seconds);
    HealthInputs { statuses, unresponsive, has_quorum, is_dropping, diagnosis, is_standalone, now }
}

fn broker_load(Report { status, numbers, has_rates, .. }: &Report) -> BrokerLoad {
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
async fn receive_diagnosis(
    Call(context, _, body): Call<DiagnosisReport>,
) -> Answer<ReceivedDiagnosis> {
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
