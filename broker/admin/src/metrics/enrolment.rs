//! Certificate enrolment metrics, omitted when enrolment is disabled.

use super::exposition::{Kind, Page, Written};
use broker_services::enrolment::{Report, report};

pub(super) fn write(page: &mut Page) -> Written {
    report().map_or(Ok(()), |report| write_report(page, &report))
}

fn write_report(page: &mut Page, report: &Report) -> Written {
    let results = [
        ("enrolled", report.enrolled),
        ("renewed", report.renewed),
        ("refused", report.refused),
        ("limited", report.limited),
        ("unavailable", report.unavailable),
    ];
    let help = "Certificate enrolment requests.";
    page.family(Kind::Counter, "enrolment_requests_total", help, "result", &results)?;
    let help = "Names and addresses tracked by the rate limiters.";
    page.metric(Kind::Gauge, "enrolment_limit_entries", help, report.tracked)?;
    let help = "Expiry of the enrolment CA, Unix time.";
    page.metric(Kind::Gauge, "enrolment_ca_not_after_seconds", help, report.ca_not_after)?;
    let help = "1 while the latest enrolment files are not applied.";
    page.metric(Kind::Gauge, "enrolment_reload_failed", help, report.reload_error.is_some().into())
}
