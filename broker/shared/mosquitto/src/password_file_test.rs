use super::*;

/// Made by `mosquitto_passwd -b passwd bob bob` 2.0.11.
const BOB: &str = "bob:$7$101$DlWyOvsiGlykPezo$BtZGV7GZpfOKqyc5T2OKbE2gycsJkYI9wvq6ZyIg/HRPHKLmeyRZI0PZ0/pYmNrs8npSiRhd8ef/LD/9SUJkjg==";
/// Made by `mosquitto_passwd -H sha512 -b passwd eve correct` 2.0.11.
const EVE: &str = "eve:$6$l0bCE/TmmiQrxEWg$G72BAJU2aZ/zynILHMpzT4sWaEFNx37/KNxYlk5H82fpLY6fMkWLchWPVZgUMVkSyhvSgF1nyi8M8ChyB2UFQA==";

#[test]
fn passwords_that_mosquitto_passwd_hashed_verify() {
    let text = format!("# users\n\n{BOB}\r\n {EVE}:ignored\n");
    let entries = read_password_file("passwd", &text).entries;
    let names: Vec<_> = entries.iter().map(|entry| entry.username.as_str()).collect();
    assert_eq!(names, ["bob", "eve"]);
    let verifies = |at: usize, password: &[u8]| match &entries[at].password {
        StoredPassword::Hash(hash) => hash.verify(password),
        StoredPassword::Scram(_) => panic!("{:?}", entries[at]),
    };
    assert!(verifies(0, b"bob") && !verifies(0, b"eve"));
    assert!(verifies(1, b"correct") && !verifies(1, b""));
}

fn warnings(text: &str) -> Vec<String> {
    let read = read_password_file("passwd", text);
    read.warnings.iter().map(ToString::to_string).collect()
}

#[test]
fn a_bad_line_locks_out_only_its_own_user_and_no_password_is_shown() {
    let text = format!(
        "guest\nann:\ncarl:hunter2\ndora:$6$AAAA$hunter2\n:x\naa:bb:cc:dd:ee:{}\nJ\u{FFFD}rg:x\n{BOB}\n",
        BOB.trim_start_matches("bob:")
    );
    let entries = read_password_file("passwd", &text).entries;
    assert_eq!(entries.iter().map(|entry| &*entry.username).collect::<Vec<_>>(), ["bob"]);
    assert_eq!(
        warnings(&text),
        [
            "passwd:1: user \"guest\" has no password; set one with mosquitto_passwd; the line is ignored",
            "passwd:2: user \"ann\" has no password; set one with mosquitto_passwd; the line is ignored",
            "passwd:3: the password of user \"carl\" is not hashed; run mosquitto_passwd -U on the file; \
             the line is ignored",
            "passwd:4: user \"dora\": the password hash is malformed: check its hash; the line is ignored",
            "passwd:5: the line has no username before `:`; add one; the line is ignored",
            "passwd:6: a username must not contain a colon (as a MAC address does), because the colon \
             is the field separator; choose another name; the line is ignored",
            "passwd:7: user \"J\u{FFFD}rg\": a character is not UTF-8; save the file as UTF-8, or write the \
             value without it; the line is ignored",
        ]
    );
}

#[test]
fn the_later_of_two_lines_for_one_user_wins() {
    let text = format!("bob:{}\n{BOB}\n", EVE.trim_start_matches("eve:"));
    let entries = read_password_file("passwd", &text).entries;
    let [PasswordEntry { password: StoredPassword::Hash(hash), .. }] = &entries[..] else {
        panic!()
    };
    assert!(hash.verify(b"bob") && !hash.verify(b"correct"));
    assert_eq!(warnings(&text), ["passwd:1: user \"bob\" is overridden by a duplicate on line 2"]);
}

/// Of the user `user` with the password `pencil`, in RFC 7677's example.
const SCRAM: &str = "SCRAM-SHA-256$4096:W22ZaJ0SNY7soEsUEjb6gQ==$WG5d8oPm3OtcPnkdi4Uo7BkeZkBFzpcXkuLmtbsT4qY=:wfPLwcE6nTWhTAmQ7tl2KeoiWGPlZqQxSrmfPwDl2dU=";

#[test]
fn a_user_has_at_most_one_line_of_each_kind() {
    let text = format!("{BOB}\nbob:{SCRAM}\nuser:{SCRAM}\r\n");
    let entries = read_password_file("passwd", &text).entries;
    assert_eq!(entries.len(), 3);
    let StoredPassword::Scram(credential) = &entries[2].password else { panic!() };
    assert!(credential.matches_password(b"pencil"));
    let text = format!("bob:{SCRAM}\nbob:{SCRAM}\neve:SCRAM-SHA-256$1:AAAA$x:y\n");
    assert_eq!(
        warnings(&text),
        [
            "passwd:1: user \"bob\" is overridden by a duplicate on line 2",
            "passwd:3: user \"eve\": the password hash is malformed: check its iterations, at least 4096; \
             the line is ignored"
        ]
    );
}

#[test]
fn a_bcrypt_hash_is_read_and_an_unknown_scheme_is_not_taken_for_a_plain_password() {
    for version in ["2a", "2b", "2y"] {
        let text = format!(
            "a:${version}$04$RvJrUyeB4wMraPZjxgddFOKaGCeXS266rp81Ndql0XxuMaHY.9VS.\r\nb:$apr1$salt$hash\n"
        );
        let file = read_password_file("passwd", &text);
        let StoredPassword::Hash(hash) = &file.entries[0].password else { panic!("no hash") };
        assert!(hash.verify(b"secret") && !hash.verify(b"wrong"));
        assert!(file.warnings[0].message.contains("not bcrypt"), "{:?}", file.warnings);
    }
}
