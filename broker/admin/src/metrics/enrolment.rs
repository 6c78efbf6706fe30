//! The numbers of enrolment. There are none while it is off.

use super::page::{Kind, Page, Written};
use broker_services::enrolment::{Report, report};

pub(super) fn write(page: &mut Page) -> Written {
    report().map_or(Ok(()), |report| numbers(page, &report))
}

fn numbers(page: &mut Page, report: &Report) -> Written {
    let results = [
        ("enrolled", report.enrolled),
        ("renewed", report.renewed),
        ("refused", report.refused),
        ("limited", report.limited),
        ("unavailable", report.unavailable),
    ];
    let help = "Requests for a certificate.";
    page.family(Kind::Counter, "enrolment_requests_total", help, "result", &results)?;
    let help = "Names and addresses that the limits remember.";
    page.single(Kind::Gauge, "enrolment_limit_entries", help, report.remembered)?;
    let help = "End of the enrolment CA, Unix time.";
    page.single(Kind::Gauge, "enrolment_ca_not_after_seconds", help, report.ca_not_after)?;
    let help = "1 while the newest files are not in force.";
    page.single(Kind::Gauge, "enrolment_reload_failed", help, report.reload_error.is_some().into())
}
