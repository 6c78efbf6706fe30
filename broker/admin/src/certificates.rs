//! Route that lists broker and connected client certificates by expiry.

use std::sync::Arc;

use axum::Json;
use broker_admin_api::AdminRole::Viewer;
use broker_admin_api::{
    CertificateList, CertificateQuery, CertificateRole, CertificateRow, Gathered, contains_term,
    path,
};
use broker_certificates::CertificateFields;
use broker_process::blocking::spawn_blocking;
use broker_records::Actor;
use futures::future::try_join_all;
use serde::{Deserialize, Serialize};

use super::api_error::ApiError;
use super::peer_query::{PeerQuery, QueryHandler, query_all};
use super::route_definition::{Answer, Call, Route, post};
use super::worker_queries::inspect;
use super::{AdminContext, paging};
use broker_cluster::inter_thread::{PresentedCertificate, WorkerHandle};
use broker_tls::{SearchFields, TlsStore, summary};

const CLIENT_ID_BYTES_MAX: usize = 1_024;

/// Sort key within a broker: expiry, then worker and slot, or file index.
type Position = (i64, Option<u8>, usize);

pub(super) fn routes() -> Vec<Route> {
    let summary = "Lists broker and connected client certificates, earliest expiry first.";
    vec![post(Viewer, path::CERTIFICATES_LIST, list, summary)]
}

pub(super) fn query_handlers() -> Vec<QueryHandler> {
    vec![QueryHandler::of::<Certificates>()]
}

async fn list(
    Call(context, actor, query): Call<CertificateQuery>,
) -> Answer<Gathered<CertificateList>> {
    let limit = paging::page_size(query.limit)?;
    let parts = query_all(&context, &actor, Certificates(query)).await?;
    Ok(Json(parts.merge_with(|given| {
        // Results are ordered by broker, and the stable sort preserves that for ties.
        let mut rows: Vec<_> = given.into_values().flatten().collect();
        rows.sort_by_key(|(position, _)| *position);
        let next = paging::truncate_to_page(&mut rows, limit, |(position, row)| {
            (*position, row.broker.clone())
        });
        let certificates = rows.into_iter().map(|(_, row)| row).collect();
        CertificateList { certificates, more: next.is_some(), next }
    })))
}

/// Peer query for a page of certificates, plus one row.
#[derive(Serialize, Deserialize)]
struct Certificates(CertificateQuery);

impl PeerQuery for Certificates {
    const NAME: &'static str = "certificates";
    type Part = Vec<(Position, CertificateRow)>;

    async fn answer(self, context: &AdminContext, _: &Actor) -> Result<Self::Part, ApiError> {
        let search = Arc::new(Search {
            rows_max: paging::page_size(self.0.limit)? + 1,
            after: paging::decode_cursor("after", self.0.after.as_deref())?,
            broker: context.links.name().to_owned(),
            query: self.0,
        });
        let workers =
            context.workers.iter().filter(|_| search.includes_role(CertificateRole::Client));
        let found: Vec<_> = workers.map(|worker| client_certificates(worker, &search)).collect();
        let mut shown: Vec<_> = try_join_all(found).await?.into_iter().flatten().collect();
        let tls = Arc::clone(&context.tls);
        let rows = move || {
            search.truncate_to_page(&mut shown);
            let clients =
                shown.into_iter().filter_map(|(at, one)| Some((at, search.client_row(&tls, one)?)));
            let mut rows: Vec<_> = clients.chain(search.broker_rows(&tls)).collect();
            search.truncate_to_page(&mut rows);
            rows
        };
        Ok(spawn_blocking(rows).await?)
    }
}

/// The first client certificates of a worker, which only copies them, in small batches.
async fn client_certificates(
    worker: &WorkerHandle,
    search: &Arc<Search>,
) -> Result<Vec<(Position, PresentedCertificate)>, ApiError> {
    let (mut first, mut next, number) = (Vec::new(), Some(0), Some(worker.id.0));
    while let Some(from) = next {
        let portion;
        (portion, next) = inspect(worker, move |it, _, view| view.certificates(it, from)).await?;
        if portion.is_empty() {
            continue;
        }
        let search = Arc::clone(search);
        let sift = move || {
            first.extend(portion.into_iter().filter_map(|one| {
                let (input, name) = (SearchFields::of(&one.der)?, one.client_id.as_str());
                let position = (input.not_after, number, one.slot);
                let is_wanted = search.matches(position, &input, name);
                is_wanted.then_some((position, one))
            }));
            search.truncate_to_page(&mut first);
            first
        };
        first = spawn_blocking(sift).await?;
    }
    Ok(first)
}

struct Search {
    query: CertificateQuery,
    rows_max: usize,
    after: Option<(Position, String)>,
    broker: String,
}

impl Search {
    fn includes_role(&self, role: CertificateRole) -> bool {
        self.query.role.is_none_or(|wanted| wanted == role)
    }

    /// `holder` is the client identifier or the file.
    fn matches(&self, position: Position, input: &SearchFields<'_>, holder: &str) -> bool {
        self.after.as_ref().is_none_or(|(last, of)| (position, &self.broker) > (*last, of))
            && (contains_term(holder, &self.query.search) || input.contains(&self.query.search))
    }

    fn truncate_to_page<T>(&self, rows: &mut Vec<(Position, T)>) {
        rows.sort_by_key(|(position, _)| *position);
        rows.truncate(self.rows_max);
    }

    fn row(
        &self,
        tls: &TlsStore,
        facts: &CertificateFields,
        role: CertificateRole,
    ) -> CertificateRow {
        let (certificate, broker) =
            (summary(facts, &tls.revoked().snapshot()), self.broker.clone());
        CertificateRow { certificate, role, broker, client_id: None, file: None }
    }

    fn client_row(&self, tls: &TlsStore, shown: PresentedCertificate) -> Option<CertificateRow> {
        let row =
            self.row(tls, &CertificateFields::parse(&shown.der.into())?, CertificateRole::Client);
        let name = shown.client_id.as_str();
        let client_id = Some(name[..name.floor_char_boundary(CLIENT_ID_BYTES_MAX)].to_owned());
        Some(CertificateRow { client_id, ..row })
    }

    fn broker_rows(&self, tls: &TlsStore) -> Vec<(Position, CertificateRow)> {
        let rows = tls.certificates().into_iter().enumerate().filter_map(|(at, (file, facts))| {
            let role = match facts.is_ca() {
                true => CertificateRole::Authority,
                false => CertificateRole::Broker,
            };
            let position = (facts.not_after, None, at);
            let is_wanted = self.includes_role(role)
                && self.matches(position, &SearchFields::from(&facts), &file);
            let row = || CertificateRow { file: Some(file), ..self.row(tls, &facts, role) };
            is_wanted.then(|| (position, row()))
        });
        rows.collect()
    }
}
