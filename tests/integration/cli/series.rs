//! The time series commands, with malformed input from broken sensors, clocks and exports.

use crate::cli::support::Folder;

#[test]
fn any_file_is_analysed_or_rejected() {
    let cases: [(&[u8], i32, i32); 14] = [
        (b"", 1, 1),
        (b"timestamp\n1\n", 1, 1),
        (b"timestamp,gr\xf6\xdfe\n1,2\n", 0, 0),
        (b"timestamp,value\nsoon,1\n", 1, 1),
        // Milliseconds.
        (b"timestamp,value\n1700000000000,1\n", 1, 1),
        // An empty series is valid for `detect`, but not for `forecast`.
        (b"timestamp,value\n", 0, 1),
        (b"timestamp,value\n1,\n2,NaN\n3,inf\n4\n", 1, 1),
        (b"timestamp,value\n1700000000,5\n", 0, 0),
        (b"timestamp,value\n1,5\n1,6\n1,5\n", 0, 0),
        (b"timestamp,value\n1.000001,5\n1.000002,6\n", 0, 0),
        (b"timestamp,value\n9,5\n1,6\n200000000000,5\n-200000000000,5\n", 0, 0),
        (b"timestamp,value\n1,1e308\n2,-1e308\n3,1e308\n", 0, 0),
        (b"timestamp,value\n1,7\n2\n3,7,,\n", 0, 0),
        (b"timestamp,value\n1,7\n3,7,8,9\n", 1, 1),
    ];
    for (text, detected, forecast) in cases {
        let folder = Folder::with("series.csv", text);
        for (command, code) in [("detect", detected), ("forecast", forecast)] {
            let output = folder.kailash(&[command, "series.csv", "--json", "--plot", "series.svg"]);
            let case = String::from_utf8_lossy(text);
            assert_eq!(output.code, code, "{command} {case:?}: {output:?}");
            if code == 0 {
                assert!(output.json().is_object());
                assert!(!folder.read("series.svg").contains("NaN"), "{command} {case:?}");
            } else {
                assert!(output.err.starts_with("error: "), "{output:?}");
            }
        }
    }
}

#[test]
fn row_of_totals_is_left_out_but_a_sensor_of_that_name_is_not() {
    for (last_row, code) in [("Total,,3", 0), (",Total 2024,3", 0), (",合计,3", 0), ("Total power,soon,3", 1)]
    {
        let text = format!("meter,timestamp,value\na,1700000000,1\na,1700000060,2\n{last_row}\n");
        let output = Folder::with("series.csv", text).kailash(&["detect", "series.csv"]);
        let is_left_out = output.err.contains("1 rows of totals are left out, the first on line 4");
        assert_eq!((output.code, is_left_out), (code, code == 0), "{last_row}: {output:?}");
    }
}

#[test]
fn limit_below_all_values_causes_a_warning() {
    let rows: String = (0..100).map(|row| format!("{},{}\n", row * 300, 200 - row)).collect();
    let folder = Folder::with("series.csv", format!("timestamp,free\n{rows}"));
    for (limit, warns) in [("10", true), ("150", false)] {
        let output = folder.kailash(&["forecast", "series.csv", "--limit", limit]);
        assert_eq!((output.code, output.err.contains("an upper limit")), (0, warns), "{output:?}");
    }
}

#[test]
fn a_forecast_does_not_depend_on_the_order_of_the_rows() {
    let mut rows: Vec<_> = (0..300).map(|row| format!("{},{}\n", row * 300, 20 + row % 7)).collect();
    let mut forecast = || {
        let folder = Folder::with("series.csv", format!("timestamp,value\n{}", rows.concat()));
        rows.reverse();
        folder.kailash(&["forecast", "series.csv", "--json", "--minutes", "60"]).json()
    };
    assert_eq!(forecast(), forecast(), "the second file has the newest row first");
    let limit = Folder::new().kailash(&["forecast", "series.csv", "--limit", "nan"]);
    assert!(limit.code == 2 && limit.err.contains("finite"), "{limit:?}");
}

#[test]
fn online_detector_scores_each_line_and_finds_a_spike_after_garbage() {
    let garbage: &[u8] = b"1,2\nsoon,3\n\n\xff\xfe,3\n3\n1,nan\n1,\n9e99,1\n1,65535\n";
    let usual = (0..1000).map(|row| format!("{},{}\n", row * 300, f64::from(row * 7919 % 101) / 10.0));
    let input = [garbage, usual.collect::<String>().as_bytes(), b"300000,100\n"].concat();
    let output = Folder::new().kailash_with_stdin(&["detect", "--online"], &input);
    let scores: Vec<f64> = output.out.lines().map(|score| score.parse().unwrap()).collect();
    assert_eq!((output.code, scores.len()), (0, 1010), "{}", output.err);
    assert!(scores.iter().all(|score| (0.0..=1.0).contains(score)) && scores[1009] >= 0.9, "{scores:?}");
}

#[test]
fn online_detection_warns_of_the_options_that_it_ignores() {
    let args = ["detect", "--online", "--timezone", "+01:00", "--skip-lines", "1"];
    let output = Folder::new().kailash_with_stdin(&args, b"1,2\n");
    assert_eq!((output.code, output.err.lines().count()), (0, 1), "{}", output.err);
    assert!(output.err.contains("--skip-lines has no effect"), "{}", output.err);
}

#[test]
fn online_warming_responds_to_each_line_and_predicts_a_timer_after_garbage() {
    let garbage =
        "I,a,9223372036854775807,1,0\nI,a,-9223372036854775808,18446744073709551615,0\nI,a,x,1,0\n\nI,,0,0\n";
    let timers = (0..720).map(|minute| format!("I,timer {},{minute},1,30\n", minute % 30));
    let input = garbage.to_owned() + &timers.collect::<String>();
    let output = Folder::new().kailash_with_stdin(&["warm-policy", "--online"], input.as_bytes());
    assert_eq!((output.code, output.out.lines().count()), (0, 725), "{}", output.err);
    let prewarm = output.out.lines().last().unwrap().split(',').next().unwrap();
    assert!((25..=30).contains(&prewarm.parse::<u32>().unwrap()), "{prewarm}");
}

#[test]
fn alarm_has_its_expected_range_in_json_csv_and_plot() {
    let rows: String = (0..400)
        .map(|row| format!("{},{}\n", row * 300, if row == 399 { 900 } else { row * row % 7 }))
        .collect();
    let folder = Folder::with("series.csv", format!("timestamp,value\n{rows}"));
    let output = folder
        .kailash(&["detect", "series.csv", "--json", "--out", "scores.csv", "--plot", "plot.svg"])
        .json();
    let alarm = &output["alarms"][0];
    assert!(alarm["high"].as_f64().unwrap() < 100.0 && alarm["rarity"].as_u64().unwrap() > 10_000, "{alarm}");
    assert!(alarm["explanation"].as_str().unwrap().contains(", but got 900"), "{alarm}");
    assert!(folder.read("scores.csv").starts_with("timestamp,value,anomaly_score,rarity,low,high\n"));
    assert!(folder.read("plot.svg").contains("<polygon"));
    assert_eq!(folder.kailash(&["detect", "series.csv", "--false-alarms-per-week", "0"]).code, 2);
}
