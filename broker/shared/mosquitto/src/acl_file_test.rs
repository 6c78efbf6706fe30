use super::*;
use crate::acl_file::Access;

fn problems(text: &str) -> Vec<String> {
    let faults = AclFile::read("acl", text).unwrap_err();
    faults.0.iter().map(ToString::to_string).collect()
}

#[test]
fn lines_belong_to_anonymous_clients_a_user_or_everybody() {
    let text =
        "# comment\n\ntopic read a b\nuser bob\r\ntopic x\npattern deny %u/#\n \ntopic deny y\n";
    let file = AclFile::read("acl", text).unwrap();
    let rule = |access, topic: &str| AclRule { access, topic: topic.to_owned() };
    assert_eq!(file.anonymous, [rule(Access::Read, "a b")]);
    assert_eq!(file.users["bob"], [rule(Access::ReadWrite, "x"), rule(Access::Deny, "y")]);
    assert_eq!(file.patterns, [rule(Access::Deny, "%u/#")]);
}

#[test]
fn a_repeated_user_line_keeps_the_earlier_rules() {
    let file = AclFile::read("acl", "user bob\ntopic x\nuser eve\nuser bob\ntopic y\n").unwrap();
    assert_eq!(file.users["bob"].len(), 2);
    assert_eq!(file.users["eve"], []);
}

#[test]
fn no_password_is_shown_when_a_password_file_is_read_as_an_acl_file() {
    let expected = "acl:1: expected a user, topic or pattern line; is this the ACL file?";
    assert_eq!(problems("bob:$7$101$secret$hash\n"), [expected]);
    assert_eq!(problems("bob:secret\n"), [expected]);
}

#[test]
fn every_bad_line_is_reported_with_a_remedy() {
    let text = "topic\ntopic foo x\ntopic read a/#/b\nuser\npatern x\ntopic\tread x\nuser a\u{7}\n";
    assert_eq!(
        problems(text),
        [
            "acl:1: topic has no topic; add one",
            "acl:2: \"foo\" is not read, write, readwrite, replay or deny; a topic that contains a \
             space must follow one of these",
            "acl:3: topic \"a/#/b\": `#` must occupy the entire last level, as in `a/b/#`",
            "acl:4: user has no name; add one",
            "acl:5: \"patern\" is not user, topic or pattern followed by one space; correct the \
             line, or start a comment with `#`",
            "acl:6: \"topic\\tread\" is not user, topic or pattern followed by one space; correct \
             the line, or start a comment with `#`",
            "acl:7: the username contains a control character; remove it",
        ]
    );
}

#[test]
fn an_unmatchable_line_is_skipped_and_reported() {
    let text = "  # f\u{FFFD}r\nuser bob\ntopic f\u{FFFD}r\ntopic read a/%c\ntopic b-%u\ntopic ok\n\
                user J\u{FFFD}rg\ntopic read ok\npattern read dev-%c/x%u/b\n";
    let file = AclFile::read("acl", text).unwrap();
    let rule = |access, topic: &str| AclRule { access, topic: topic.to_owned() };
    assert_eq!(
        file.users["bob"],
        [
            rule(Access::Read, "a/%c"),
            rule(Access::ReadWrite, "b-%u"),
            rule(Access::ReadWrite, "ok")
        ],
        "another user's lines are not his"
    );
    assert_eq!(file.users.len(), 1);
    assert_eq!(file.patterns, [rule(Access::Read, "dev-%c/x%u/b")]);
    let warnings: Vec<_> = file.warnings.iter().map(ToString::to_string).collect();
    let advice = "a character is not UTF-8; save the file as UTF-8, or write the value without it";
    assert_eq!(
        warnings,
        [
            format!("acl:3: topic \"f\u{FFFD}r\": {advice}; the line is ignored"),
            format!("acl:7: user \"J\u{FFFD}rg\" and its topics: {advice}; the line is ignored"),
        ]
    );
}
