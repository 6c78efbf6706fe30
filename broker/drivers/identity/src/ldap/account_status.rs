//! LDAP account status (disabled, locked, expired) across directory servers. Pure.

use broker_logins::Refusal;
use ldap3::SearchEntry;

/// The attributes that this module reads.
pub(super) const ATTRIBUTES: [&str; 9] = [
    "userAccountControl",
    "accountExpires",
    "nsAccountLock",
    "pwdAccountLockedTime",
    "shadowExpire",
    "pwdEndTime",
    "krbPrincipalExpiration",
    "loginDisabled",
    "isEnabled",
];
/// The bit of `userAccountControl` for a disabled account.
const ACCOUNT_DISABLE: u64 = 2;
/// The `pwdAccountLockedTime` of an administrative lock. Other values result from failed logins,
/// which anyone can cause, so they must not disconnect the user.
const LOCKED_FOR_GOOD: &str = "000001010000";
/// Active Directory counts in 100 ns from the year 1601.
const TICKS_PER_SECOND: u64 = 10_000_000;
const SECONDS_BEFORE_UNIX: u64 = 11_644_473_600;
/// Active Directory codes for logon hours, workstation, and an expired, disabled or locked password
/// or account.
const RESTRICTIONS: [&str; 7] = ["530", "531", "532", "533", "701", "773", "775"];

/// Returns an attribute's values, matching its name case-insensitively.
pub(super) fn values<'a>(entry: &'a SearchEntry, attribute: &str) -> &'a [String] {
    let found = entry.attrs.iter().find(|(name, _)| name.eq_ignore_ascii_case(attribute));
    found.map_or(&[], |(_, values)| values)
}

fn number(entry: &SearchEntry, attribute: &str) -> Option<u64> {
    values(entry, attribute).first()?.parse().ok()
}

pub(super) fn is_disabled(user: &SearchEntry, now: u64) -> bool {
    let is = |attribute, flag: &str| {
        values(user, attribute).iter().any(|it| it.eq_ignore_ascii_case(flag))
    };
    number(user, "userAccountControl").is_some_and(|flags| flags & ACCOUNT_DISABLE != 0)
        || is("nsAccountLock", "true")
        || is("loginDisabled", "true")
        || is("isEnabled", "false")
        || values(user, "pwdAccountLockedTime").iter().any(|at| at.starts_with(LOCKED_FOR_GOOD))
        || expires_at(user).is_some_and(|end| end <= now)
}

/// The account's earliest expiry, in Unix seconds.
pub(super) fn expires_at(user: &SearchEntry) -> Option<u64> {
    let set = |attribute| number(user, attribute).filter(|n| (1..i64::MAX as u64).contains(n));
    // Treat an unparsable time as expired.
    let time = |attribute| Some(generalized_time(values(user, attribute).first()?).unwrap_or(0));
    let ends = [
        set("accountExpires")
            .map(|ticks| (ticks / TICKS_PER_SECOND).saturating_sub(SECONDS_BEFORE_UNIX)),
        set("shadowExpire").map(|days| days.saturating_mul(86_400)),
        time("pwdEndTime"),
        time("krbPrincipalExpiration"),
    ];
    ends.into_iter().flatten().min()
}

/// Unix seconds. Spec: RFC 4517 section 3.3.13.
fn generalized_time(text: &str) -> Option<u64> {
    let (date, time) = text.split_at_checked(8)?;
    // The usual "never", 99991231, is beyond the range of a timestamp.
    let time: jiff::Timestamp = format!("{}T{time}", date.min("99990101")).parse().ok()?;
    time.as_second().try_into().ok()
}

/// Classifies a bind result code; `None` if it is not user-specific. Spec: RFC 4511 appendix A.
pub(super) fn classify_bind_error(code: u32, message: &str) -> Option<Refusal> {
    let detail = message.split(", ").find_map(|part| part.strip_prefix("data "));
    match code {
        49 if detail.is_some_and(|detail| RESTRICTIONS.contains(&detail)) => Some(Refusal::Denied),
        49 => Some(Refusal::WrongPassword),
        19 | 32 | 48 | 50 | 53 => Some(Refusal::Denied),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failed_bind_distinguishes_a_wrong_password_a_restriction_and_a_busy_server() {
        let message = |data| format!("80090308: AcceptSecurityContext error, data {data}, v3839");
        assert_eq!(classify_bind_error(49, &message("52e")), Some(Refusal::WrongPassword));
        assert_eq!(classify_bind_error(49, &message("775")), Some(Refusal::Denied));
        assert_eq!(classify_bind_error(51, ""), None);
    }

    #[test]
    fn disabled_accounts_are_detected_for_each_directory_type() {
        for (attribute, value, expected) in [
            ("nsaccountlock", "TRUE", true),
            ("nsaccountlock", "false", false),
            ("pwdAccountLockedTime", "20260101000000Z", false),
            ("shadowExpire", "1", true),
            ("shadowExpire", "2", false),
            ("shadowExpire", "-1", false),
            ("accountExpires", "0", false),
            ("isEnabled", "FALSE", true),
            ("loginDisabled", "TRUE", true),
            ("pwdEndTime", "19700102003000+0100", true),
            ("pwdEndTime", "99991231235959Z", false),
            ("krbPrincipalExpiration", "19700102000000Z", true),
            ("krbPrincipalExpiration", "19700102000001Z", false),
        ] {
            let later = ("accountExpires".into(), vec!["200000000000000000".into()]);
            let attrs = [later, (attribute.into(), vec![value.into()])].into();
            let user = SearchEntry { dn: String::new(), attrs, bin_attrs: [].into() };
            assert_eq!(is_disabled(&user, 86_400), expected, "{attribute}: {value}");
        }
    }
}
