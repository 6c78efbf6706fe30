//! Tracks the CAs that devices depend on in the status, which survives the loss of any Secret.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use operator_api::cluster::CaReport;
use operator_core::cluster::SecretFiles;
use operator_pki::{CaStage, CasInUse, ListedCa, PkiError, loss_id};

use super::{Backend, Reconcile};

const STATES: [(CaStage, &str); 4] = [
    (CaStage::Next, "Next"),
    (CaStage::Current, "Current"),
    (CaStage::Retiring, "Retiring"),
    (CaStage::CrossSigning, "CrossSigning"),
];

/// Describes a lost CA and both remedies. The platform supplies `put_back` and `confirm`.
pub(crate) fn describe_loss(problem: &PkiError, put_back: &str, confirm: &str) -> String {
    format!(
        "{problem}. The current certificates remain in use until they expire. Put your newest copy \
         {put_back}. Or confirm a new CA, which locks out the devices of the lost one: {confirm}"
    )
}

/// The CAs of one Secret, according to the last status.
pub(super) struct RecordedCas {
    pub(super) cas: Vec<ListedCa>,
    is_any: bool,
    loss_id: String,
    is_loss_confirmed: bool,
}

impl RecordedCas {
    pub(super) fn in_use(&self) -> CasInUse<'_> {
        CasInUse {
            may_be_in_use: self.is_any,
            cas: &self.cas,
            is_loss_confirmed: self.is_loss_confirmed,
        }
    }

    /// The error for a problem of their Secret.
    pub(super) fn error<B: Backend>(
        &self,
        backend: &B,
        secret: &str,
        source: PkiError,
    ) -> B::Error {
        match source.is_ca_loss() {
            true => backend.lost(secret, &source, &self.loss_id),
            false => backend.unusable(secret, source),
        }
    }
}

impl<B: Backend> Reconcile<'_, B> {
    pub(super) fn recorded_authority(&self) -> RecordedCas {
        let is_own = self.cluster.authority_secret.is_none();
        let is_any = self.is_bootstrapped || is_own && self.backend.has_volumes_of_a_ca();
        RecordedCas { is_any, ..self.recorded_cas("", |ca| !ca.is_for_enrolment()) }
    }

    pub(super) fn recorded_enrolment_ca(&self) -> RecordedCas {
        let remembered = self.recorded_cas(" enrolment", ListedCa::is_for_enrolment);
        // The status of an earlier operator does not list it, and that of an earlier cluster is gone.
        let is_copied = || {
            let name = self.cluster.names.enrolment_ca_secret();
            SecretFiles::of(self.cluster)
                .find_copy(&self.current_copies(), &name, "tls.key")
                .is_some()
        };
        let is_any = remembered.is_any
            || self.backend.has_volumes_of_an_enrolment_ca()
            || self.is_bootstrapped && is_copied();
        RecordedCas { is_any, ..remembered }
    }

    /// `kind` keeps the losses of two Secrets apart while the status lists no CA.
    fn recorded_cas(&self, kind: &str, is_match: impl Fn(&ListedCa) -> bool) -> RecordedCas {
        // Until the bootstrap, an archive may still replace the CAs.
        let status =
            self.object.status.as_ref().filter(|status| status.founded && self.is_bootstrapped);
        let reports = status.and_then(|status| status.authority.as_ref());
        let reports = reports.iter().flat_map(|report| &report.certificates);
        let cas: Vec<ListedCa> = reports.filter_map(from_report).filter(is_match).collect();
        let cluster = self.cluster;
        let loss_id = loss_id(&format!("{} {}{kind}", cluster.cluster_id, cluster.uid), &cas);
        let is_loss_confirmed = cluster.rotation.replace_lost.as_ref() == Some(&loss_id);
        RecordedCas { is_any: !cas.is_empty(), cas, loss_id, is_loss_confirmed }
    }
}

/// Converts a CA to its status entry.
pub(super) fn to_report(listed: ListedCa) -> CaReport {
    let state = STATES.iter().find(|(standing, _)| *standing == listed.stage);
    CaReport {
        id: listed.id,
        state: state.map(|(_, name)| (*name).to_owned()).unwrap_or_default(),
        rotation: listed.counter.map(i64::from),
        until: listed.until.map(Time),
    }
}

fn from_report(report: &CaReport) -> Option<ListedCa> {
    Some(ListedCa {
        id: report.id.clone(),
        stage: STATES.iter().find(|(_, name)| *name == report.state)?.0,
        counter: report.rotation.and_then(|counter| u32::try_from(counter).ok()),
        until: report.until.as_ref().map(|until| until.0),
    })
}
