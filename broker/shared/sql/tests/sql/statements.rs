//! Tests of clauses, operators, functions and errors.

use broker_sql::{Event, Message, Query};

use crate::{message, outcome, table, value};

const PAYLOAD: &[u8] = br#"{"t":51.5,"n":"7","nil":null,"a":[10,20,30],"end":{"x-y":1},
    "s":[{"k":"a","v":1},{"k":"b","v":2}],"inner":"{\"z\":3}"}"#;

#[test]
fn select_names_and_filters_fields() {
    let cases = r#"
        SELECT payload.t AS temp, clientid FROM "t" WHERE payload.t > 50 => {"temp":51.5,"clientid":"pump"}
        select qos from 't' where payload.t > 60; =>
        SELECT payload.t AS x, x * 2 AS y, qos FROM "t" WHERE y = 103 => {"x":51.5,"y":103.0,"qos":1}
        SELECT payload.t, payload.a[2] FROM "t" WHERE payload.n = 7 => {"payload":{"t":51.5,"a":[20]}}
        SELECT 'ON' AS payload, payload.t AS t FROM "t" WHERE payload.t > 35 => {"payload":"ON","t":51.5}
        SELECT payload.end AS payload FROM "t" WHERE payload.'x-y' = 1 => {"payload":{"x-y":1}}
        SELECT map_put('t', 1, '{}') AS payload, payload.t AS t FROM "t" WHERE payload.t > 35 => {"payload":{"t":1},"t":1}
        SELECT date_to_unix_ts('second', '%Y-%m-%d %H:%M', '1970/01/02T00:01:07Z') AS t FROM "t" => {"t":86460}
        SELECT 1 AS a.b, 2 AS a.c, map_size(a) AS "the size" FROM "t" => {"a":{"b":1,"c":2},"the size":2}
        SELECT qos + 1, username /* none */ FROM "t" -- done => {"qos + 1":2,"username":null}
        SELECT 1 / 0 AS x FROM "t" WHERE qos = 0 =>
        SELECT id, peerhost, metadata, flags.retain AS r FROM "t" => {"id":42,"peerhost":"192.0.2.1","metadata":{"rule_id":"hot"},"r":false}
    "#;
    table(cases, |sql| outcome(sql, &message(PAYLOAD)));
}

#[test]
fn foreach_makes_a_row_of_each_element() {
    let cases = r#"
        FOREACH payload.s FROM "t" => {"k":"a","v":1} {"k":"b","v":2}
        FOREACH payload.a INCASE item > 10 FROM "t" => {"item":20} {"item":30}
        FOREACH payload.s AS e DO clientid, upper(e.k) AS e INCASE e.v = 2 FROM "t" => {"clientid":"pump","e":"B"}
        FOREACH payload.t AS t, payload.s AS e DO t + e.v AS x FROM "t" WHERE t > 1 => {"x":52.5} {"x":53.5}
        FOREACH jq('.s[] | {k}', payload) FROM "t" => {"k":"a"} {"k":"b"}
        FOREACH payload.a FROM "t" WHERE qos = 2 =>
        FOREACH payload.none FROM "t" =>
        FOREACH payload.t FROM "t" => ! expected an array, found a float
    "#;
    table(cases, |sql| outcome(sql, &message(PAYLOAD)));
}

#[test]
fn operators_bind_and_convert_as_documented() {
    let cases = r#"
        [1 + 2 * 3, 10 - 3 - 2, 7 div 2, -7 mod 2, 7 / 2, -(1 + 1), 2 * -qos, 1e2] => [7,5,3,-1,3.5,-2,-2,100.0]
        [true OR true AND false, NOT 1 = 2 AND false, false AND 1 / 0] => [true,false,false]
        [1 = 1.0, payload.n < 10, 'a' = 1, true = 'true', 'a' < "b", payload.nil = null] => [true,true,false,true,true,true]
        [payload.no > 1, payload.no <= 1, payload.nil > 1, payload.no != 1] => [false,false,false,false]
        [payload.nil != 1, username <> 'backend', payload.no != payload.none] => [true,false,false]
        [qos IN (0, 1), 20 NOT IN payload.a, topic =~ 'plant/+/data', topic =~ 'x/#'] => [true,false,true,false]
        'it''s ' + 1 => "it's 1"
        [payload.a[1], payload.a[-1], payload.a[qos + 1], payload.a[9], payload.a[2..-1], [1..2]] => [10,30,20,null,[20,30],[1,2]]
        [payload.end.'x-y', payload.inner.z, pub_props.'User-Property'.site, split(topic, '/')[2]] => [1,3,"north","pump"]
        [CASE WHEN qos > 1 THEN 'a' ELSE 'b' END, CASE qos WHEN 1 THEN 'c' END, CASE 0 WHEN 1 THEN 1 END] => ["b","c",null]
        clientid > 1 => ! can't compare a string with an integer
        payload.no * 2 => ! a missing value
        1 mod 0 => ! division by zero
    "#;
    table(cases, |expression| value(expression, PAYLOAD));
}

#[test]
fn numbers_beyond_64_bits_keep_their_digits_or_fail() {
    let payload =
        format!("[18446744073709551617, 0.12345678901234567890123, 1e999, {}]", "9".repeat(50));
    let cases = "
        payload[1..3] => [18446744073709551617,0.12345678901234567890123,1e999]
        [payload[1] + 1, 9223372036854775807 + 1] => [18446744073709551618,9223372036854775808]
        [payload[1] = 18446744073709551616, payload[4] > payload[1], payload[2] < 1] => [false,true,true]
        jq('.[0] + 1', payload) => [18446744073709551618]
        payload[4] + 1 => ! more than 128 bits
        payload[1] * payload[1] => ! more than 128 bits
        bitsl(1, 127) => ! more than 128 bits
        payload[3] * 2 => ! not a finite number
        int(1e300) => ! too large
    ";
    table(cases, |expression| value(expression, payload.as_bytes()));
}

#[test]
fn a_payload_must_be_json_only_where_a_path_enters_it() {
    assert_eq!(value("payload", b"secret"), "\"secret\"");
    assert_eq!(value("bin2hexstr(payload)", b"\xff\0"), "\"FF00\"");
    assert_eq!(value("payload.a", "\u{feff}{\"a\":\r\n1}".as_bytes()), "1");
    assert_eq!(
        value("payload.a", b"secret"),
        "! `v`: the payload is not JSON: expected a value at byte 1"
    );
}

#[test]
fn errors_do_not_quote_the_message() {
    for call in [
        "int(payload.p)",
        "regex_match('a', payload.p)",
        "jq('.p + 1', payload)",
        "jq('error(.p)', payload)",
        "spb_encode(payload)",
    ] {
        let error = value(call, br#"{"p": "(secret", "secret": 1}"#);
        assert!(error.starts_with("! `v`") && !error.contains("secret"), "{error}");
    }
}

#[test]
fn a_mistake_is_refused_with_its_line_and_column() {
    let cases = r#"
        SELECT 'ä',¶  'ö', uper(topic) FROM "t" => ! line 2, column 8: there is no function `uper`; did you mean `upper`?
        SELECT client_id FROM "t" => ! column 8: the rule's sources have no field `client_id`; did you mean `clientid`?
        SELECT * FROM "t" WHERE temperature > 1 => ! write `payload.temperature`
        SELECT payload FROM "$events/client_connected" => ! no field `payload`
        SELECT qos topic FROM "t" => ! column 12: expected a comma
        SELECT qos, FROM "t" => ! column 13: expected a field
        SELECT * FROM t/# => ! in quotes
        SELECT * FROM "a/#/b" => ! column 15: `#` must occupy the entire last level
        SELECT * FROM "$share/g/t" => ! remove the prefix
        SELECT * FROM "$events/message_lost" => ! no such event
        SELECT packet_id FROM "$events/#" => ! no field `packet_id`
        SELECT * FROM "$events/client_check_authn_complete" => ! select "$events/client_connack"
        SELECT * FROM "$events/auth/check_authz_complete" => ! `reason = 'not_authorized'`
        SELECT * FROM "t => ! column 15: the closing " is missing
        SELECT * FROM "t" WHERE¶ => ! line 1, column 24: expected a field, a value or a function, found the end
        SELECT * FROM "t" WHERE topic LIKE 'a' => ! use regex_match()
        SELECT payload.a[0] FROM "t" => ! the index 1
        SELECT qos % 2 FROM "t" => ! use `mod`
        SELECT retain FROM "t" => ! `flags.retain`
        SELECT headers.username FROM "t" => ! use `username`
        SELECT * FROM "$SYS/brokers/+/clients/#" => ! $events/client/+
        SELECT nth(1) FROM "t" => ! takes 2 arguments, not 1
        SELECT now_timestamp('ms') FROM "t" => ! column 22: argument 1 must be 'second' or
        SELECT regex_match(topic, '(') FROM "t" => ! column 27: the regular expression is not valid: unclosed group
        SELECT jq('.a |', payload) FROM "t" => ! column 11: the jq program ends too early
        SELECT jq(topic, payload) FROM "t" => ! one string in quotes
        SELECT getenv('A') FROM "t" => ! not supported
        FOREACH * FROM "t" => ! needs an array
        FOREACH payload.a FROM "t" WHERE item > 1 => ! only DO and INCASE
    "#;
    table(cases, |sql| format!("! {}", Query::parse(&sql.replace('¶', "\r\n")).unwrap_err()));
}

#[test]
fn events_have_two_spellings_and_their_own_fields() {
    let query =
        Query::parse("SELECT * FROM '#', '#', '$events/session/+', '$events/session_subscribed'")
            .unwrap();
    assert_eq!(query.filters(), ["#"]);
    assert_eq!(query.events(), [Event::Subscribed, Event::Unsubscribed]);
    assert!(
        query.matches_topic(Event::Subscribed.topic())
            && !query.matches_topic(Event::Connected.topic())
    );
    let event = Message {
        topic: Event::Dropped.topic(),
        ..message(br#"{"topic":"a","payload_hex":"ff"}"#)
    };
    assert_eq!(
        outcome(
            "SELECT id, event, topic, clientid, bytesize(payload) AS n FROM '$events/message/dropped'",
            &event
        ),
        r#"{"id":42,"event":"message.dropped","topic":"a","clientid":null,"n":1}"#
    );
}

#[test]
fn random_values_differ_between_calls_and_messages() {
    assert_eq!(value("uuid_v4() = uuid_v4()", b""), "false");
    let draw = |id| outcome("SELECT random() FROM 't'", &Message { id, ..message(b"") });
    assert_ne!(draw(1), draw(2));
}

#[test]
fn functions_honour_their_options() {
    let cases = r#"
        [split(';a;;b', ';'), split(';a;b', ';', 'leading_notrim'), split('a;b;c', ';', 'trailing')] => [["a","b"],["","a;b"],["a;b","c"]]
        [pad('ä', 4, 'both'), replace('aaa', 'a', 'b', 'trailing'), rtrim('a..', '.')] => [" ä  ","aab","a"]
        [int('-007'), int(-3.5), int('3.9e1'), str(0.1 + 0.2), float2str(20, 0)] => [-7,-4,39,"0.3","20"]
        sprintf('~-3s|~4.16.0B|~.3e|~p~~', 'a', 255, 1500, [1]) => "a  |00FF|1.50e+3|[1]~"
        [subbits('AB', 5, 8), subbits('A', 9, 1), subbits('AB', 9, 8, 'bits')] => [20,null,"B"]
        [subbits(hexstr2bin('C100'), 1, 16, 'float'), subbits(hexstr2bin('0000C03F'), 1, 32, 'float', 'signed', 'little')] => [-2.5,1.5]
        format_date('nanosecond', -5400, '%H:%M:%S.%3N %6N %N %z %::z', 1000000) => "22:30:00.001 001000 001000000 -0130 -01:30:00"
        date_to_unix_ts('millisecond', '+01', '%Y%m%d %H.%3N%:z', '19700101 01.250') => 250
        date_to_unix_ts('second', '%Y-%m-%d', '2023-02-30') => ! not a date
        unix_ts_to_rfc3339(1700000000000) => ! check its unit
        gunzip(hexstr2bin('1F8B08000000000000034B0400' + '43BEB7E801000000')) => "a"
        unzip(subbits(zip(sha('a')), 1, 80, 'bits')) => ! damaged
        spb_decode(hexstr2bin('120A0A0174200965' + '0000C03F' + '1802' + '3001')) => {"metrics":[{"name":"t","datatype":9,"float_value":1.5}],"seq":2}
        spb_decode(hexstr2bin('12078A01041A020309')).metrics[1].dataset_value.types => [3,9]
        bin2hexstr(spb_encode('{"metrics":[{"int_value":-1}]}')) => "120650FFFFFFFF0F"
        spb_decode(hexstr2bin('1205')) => ! not a Sparkplug B payload
    "#;
    table(cases, |expression| value(expression, b""));
}

#[test]
fn jq_programs_transform_the_payload() {
    let cases = r#"
        .t * 2, (.a | add / length), (.n | tonumber), .no.such, 7 % 2, -.t => [103,20,7,null,1,-51.5]
        def cut: del(.[0]); .t as $t | .a | reverse | sort | cut | {$t, rest: .} => [{"t":51.5,"rest":[20,30]}]
        .s | map({key: .k, value: .v}) | from_entries | .c.d[1] = 1 | .a += 1 | del(.b) => [{"a":2,"c":{"d":[null,1]}}]
        .s | max_by(.v).k, (map(.k) | join("-") | ascii_upcase), (group_by(.v > 0) | length) => ["b","A-B",1]
        .a | .[1:], .[-1], . - [20], index(30), contains([10]), has(3), @csv => [[20,30],30,[10,30],2,true,false,"10,20,30"]
        "a1b22" | gsub("[0-9]+"; "_"), test("B"; "i"), split("b"), .[1:3], contains("1b") => ["a_b_",true,["a1","22"],"1b",true]
        (.inner | fromjson) * {y: {x: 1}} * {y: {w: 2}} | [paths], "\(.y)" => [[["z"],["y"],["y","x"],["y","w"]],"{\"x\":1,\"w\":2}"]
        [.[] | type], ([[1, 2], [3]] | transpose) => [["number","string","null","array","object","array","string"],[[1,3],[2,null]]]
        now | floor | todate, strftime("%Y") => ["2023-11-14T22:13:20Z","2023"]
        def f($n): if $n < 2 then 1 else $n * f($n - 1) end; f(5), try error("x") catch . => [120,"x"]
        [range(5000) | {v: .}] | map(select(.v % 2 == 0) | [.v]) | add | length => [2500]
        2 * 3 % 4, 125000 / 1000 % 60, ({} | .a = .b // 0, .a = (.b // 0)) => [2,5,{"a":null},{"a":0}]
    "#;
    table(cases, |program| value(&format!("jq('{program}', payload)"), PAYLOAD));
}

#[test]
fn a_payload_may_end_with_the_terminator_of_a_c_string() {
    assert_eq!(value("payload.t", b"{\"t\":5}\0"), "5");
}

#[test]
fn regular_expressions_find_what_perl_finds_and_jq_counts_characters() {
    let cases = r#"
        [regex_replace('abc', 'x*', '-'), regex_replace('aab', 'a*', '-')] => ["-a-b-c-","--b-"]
        [regex_replace('ab ab', '^a|b$', '_'), regex_replace('a ab', '\ba\b', '_')] => ["_b a_","_ ab"]
        [regex_extract('abcd', '(a|ab)(c|bcd)'), regex_extract('x', 'y(z)')] => [["a","bcd"],[]]
        [regex_match('ä ö', '\bö'), regex_match('äö', '\bö'), regex_match('', '')] => [true,false,true]
        regex_match('a', concat('(', 'a')) => ! not valid: unclosed group
        jq('match("(?<n>ö)(x)?") | [.offset, .length, .captures[].name]', '"äö"') => [[1,1,"n"]]
        jq('[match("((a)(b))"; "g").captures[].offset]', '"äabab"') => [[1,1,2,3,3,4]]
        jq('gsub(""; "-"), gsub("\\w"; "_"), test("Ä."; "i"), [splits("b")]', '"äb"') => ["-ä-b-","ä_",true,["ä",""]]
        jq('try test("(") catch "bad"', '""') => ["bad"]
    "#;
    table(cases, |expression| value(expression, b""));
}
