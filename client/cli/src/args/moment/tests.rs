use super::*;

/// Parses text typed at 17:30 in Central Europe, two days after daylight saving time ended.
fn typed(text: &str) -> Result<When, String> {
    let zone = TimeZone::posix("CET-1CEST,M3.5.0,M10.5.0/3").unwrap();
    read(text, "2026-10-27T16:30Z".parse().unwrap(), Ok(zone))
}

#[test]
fn moments_are_read_as_people_type_them() {
    let cases: [(&str, &[&str]); 9] = [
        ("2026-10-27T15:00:00.000Z", &["90m", "1h30m", "1h 30m", "1.5h", "90 minutes ago", "1 Hour 30 min"]),
        ("2026-10-27T15:30:00.000Z", &["an hour ago", "3600s", "-1h", "@1793115000"]),
        (
            "2026-10-27T15:59:00.000Z",
            &["16:59", "16:59:00", "4:59pm", "today 4:59 PM", "15:59Z", "15:59 utc"],
        ),
        ("2026-10-27T15:59:00.000Z", &["2026-10-27 16:59", "2026/10/27T16:59", "21:29+0530", "10:59 UTC-5"]),
        ("2026-10-27T15:59:03.250Z", &["2026-10-27 16:59:03.250 +01:00", "16:59:03,25", "@1793116743.250"]),
        ("2026-10-26T23:00:00.000Z", &["2026-10-27", "12am", "0:00", "2026-10-27 00:00:00 +0100"]),
        ("2026-10-26T22:15:00.000Z", &["yesterday 23:15", "Yesterday 22:15Z"]),
        ("2026-07-01T07:00:00.000Z", &["2026-7-1 9:00", "2026-07-01T07:00Z", "2026-07-01 9am"]),
        ("2026-10-25T00:30:00.000Z", &["2026-10-25 02:30:00 +02", "2 days 16h"]),
    ];
    for (wanted, texts) in cases {
        for text in texts {
            assert_eq!(typed(text).map(When::word).as_deref(), Ok(wanted), "{text}");
        }
    }
}

#[test]
fn unclear_moments_are_refused_with_the_cause() {
    let cases: [(&str, &[&str]); 12] = [
        ("a number alone", &["2", "1659", "20261027", "1793115000", "1793115000000"]),
        ("several ways", &["03/04/2026", "3.4.2026", "26-03-04", "16.59", "2026-03"]),
        ("write 'yesterday 17:31'", &["17:31"]),
        ("'2026-10-25 02:30:00 +02' for the first time, or '2026-10-25 02:30:00 +01'", &["2026-10-25 02:30"]),
        ("skipped", &["2026-03-29 02:30"]),
        ("no clear time zone", &["16:59 CST", "16:59 Mars/Base", "16:59+1:75", "16:59 é"]),
        ("in the future", &["2026-10-28", "today 18:00", "@1893115000"]),
        ("differ in length", &["1M", "2 months ago"]),
        ("no time of day", &["25:00", "16:5", "13pm", "16:"]),
        ("is no date", &["2026-02-30", "2026-27-10"]),
        ("before 1970", &["99999999999999999999999d", "1969-01-01"]),
        ("write an age", &["", "ago", "--yes", "2 fortnights", "1h30", "é"]),
    ];
    for (cause, texts) in cases {
        for text in texts {
            assert!(typed(text).is_err_and(|error| error.contains(cause)), "{text}: {:?}", typed(text));
        }
    }
}

#[test]
fn times_are_read_as_other_programs_print_them() {
    for text in [
        "Mon Oct 26 16:59:03 CET 2026",
        "Mon Oct 26 04:59:03 PM CET 2026",
        "Mon 26 Oct 2026 15:59:03 UTC",
        "Mon Oct 26 21:29:03 2026 +0530",
        "Mon, 26 Oct 2026 15:59:03 GMT",
        "[26/Oct/2026:10:59:03 -0500]",
        "26/Oct/2026:16:59:03 +0100",
        "2026/10/26 16:59:03",
        "20261026T165903+0100",
        "October 26, 2026 at 4:59:03 pm",
        "yesterday at 16:59:03",
    ] {
        assert_eq!(typed(text).map(When::word).as_deref(), Ok("2026-10-26T15:59:03.000Z"), "{text}");
    }
    assert_eq!(typed("Sun Oct 25 02:30:00 CEST 2026"), typed("2026-10-25T00:30Z"));
    for (text, cause) in [
        ("2026-10-26 10-15", "several ways"),
        ("2026-10-26T10-15", "several ways"),
        ("2026-10-26 10-15:30", "several ways"),
        ("Tue Oct 26 16:59:03 CET 2026", "is a monday"),
        ("Mon Oct 26 16:59:03 CST 2026", "no clear time zone"),
        ("Oct 26 16:59:03", "the year too"),
        ("Feb 30 2026", "has no day 30"),
    ] {
        assert!(typed(text).is_err_and(|error| error.contains(cause)), "{text}: {:?}", typed(text));
    }
}

#[test]
fn what_is_printed_can_be_typed() {
    for when in [When::Now, When::Index(7), When::Index(1_793_115_000_000_007), When::Time(1_772_355_600_007)]
    {
        assert_eq!([typed(&when.word()), typed(&when.to_string())], [Ok(when), Ok(when)]);
    }
}
