//! Tests of headers of several rows, and of the layouts of loggers.

use std::num::NonZeroUsize;

use super::{
    Table, TableSettings,
    tests::{open, texts},
};

/// Returns the names and rows as `a|b / 1|2`.
pub(super) fn outline(mut table: Table) -> String {
    let names = table.columns().iter().map(|column| column.name().to_owned()).collect();
    let rows: Vec<Vec<String>> = [vec![names], texts(&mut table)].concat();
    rows.iter().map(|row| row.join("|")).collect::<Vec<_>>().join(" / ")
}

#[test]
fn header_is_separated_from_the_rows() {
    for (text, expected) in [
        ("at,temp\n,°C\n08:00,1\nat,temp\n,°C\n09:00,2\n10:00,3\n", "at|temp / 08:00|1 / 09:00|2 / 10:00|3"),
        ("Oven 2\nflow;load\nm3/h;[kW]\n1;2\n3;4\n", "flow|load / 1|2 / 3|4"),
        ("TOA5,North,CR1000\nRECORD,Air\nRN,Deg C\n,Avg\n0,4.5\n", "RECORD|Air / 0|4.5"),
        ("day,A,,B,\n,ok,bad,ok,bad\nMon,1,2,3,4\n", "day|A ok|A bad|B ok|B bad / Mon|1|2|3|4"),
        ("#default,x,\n,result,table\n,,0\n\n#default,x,\n,result,table\n,,1\n", "|result|table / ||0 / ||1"),
        ("  id   temp \n   7    4.5\n  12  -10.5\n", "id|temp / 7|4.5 / 12|-10.5"),
        ("at temp\n08:00 4.5\n09:00 5\n", "at|temp / 08:00|4.5 / 09:00|5"),
        ("#YY  MM WSPD\n#yr  mo m/s\n2024 01 5.0\n2024 02 6.0\n", "#YY|MM|WSPD / 2024|01|5.0 / 2024|02|6.0"),
        ("name,size\nAnn,L\nBob,38\n", "name|size / Ann|L / Bob|38"),
        ("a,b\nn/a,n/a\n1,2\n", "a|b / n/a|n/a / 1|2"),
        ("town,2024,2025\nChur,1,2\n", "town|2024|2025 / Chur|1|2"),
    ] {
        let table = open(text, TableSettings::default()).unwrap();
        assert!(table.format().warnings().is_empty(), "{text}");
        assert_eq!(outline(table), expected);
    }
}

#[test]
fn doubtful_header_warns_unless_its_rows_are_declared() {
    for (text, problem, rows, expected) in [
        ("08:00,4.5\n09:00,5\n", "looks like data", 1, "08:00|4.5 / 09:00|5"),
        ("a,b\nfurlong,stone\n1,2\n", "`furlong` is read as data", 2, "a|b / 1|2"),
        ("at,b\n,stone\n8:00,1\n9:00,2\n", "`stone` is skipped", 1, "at|b / |stone / 8:00|1 / 9:00|2"),
        ("k,a,b\nAnn,A,A\nBob,7,8\n", "`A` is read as data", 1, "k|a|b / Ann|A|A / Bob|7|8"),
        ("k,a,b\nx,[err],[err]\ny,7,8\n", "is read as data", 1, "k|a|b / x|[err]|[err] / y|7|8"),
        ("Serial,123\n\nat,v\n8:00,4\n", "looks like the header", 1, "Serial|123 / at|v / 8:00|4"),
        ("room temp\nhall 4\nattic 5\n", "one column", 1, "room temp / hall 4 / attic 5"),
    ] {
        let table = open(text, TableSettings::default()).unwrap();
        assert!(table.format().warnings()[0].message().contains(problem), "{text}");
        let table =
            open(text, TableSettings { header_rows: NonZeroUsize::new(rows), ..TableSettings::default() })
                .unwrap();
        assert!(table.format().warnings().is_empty(), "{text}");
        assert_eq!(outline(table), expected);
    }
}
