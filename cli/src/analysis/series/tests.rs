//! Tests of the choice of columns and the order of points.

use super::*;

fn select_columns(time: Option<&str>, value: Option<&str>) -> SeriesColumns {
    let time = TimeColumn { time: time.map(str::to_owned), table: TableOptions::default() };
    SeriesColumns { time, value: value.map(str::to_owned), conditions: Vec::new() }
}

fn points(text: &str, columns: &SeriesColumns) -> Result<Vec<SeriesPoint>> {
    let file = tempfile::NamedTempFile::new()?;
    std::fs::write(file.path(), text)?;
    read(file.path(), columns)
}

#[test]
fn columns_are_selected_by_name_and_errors_list_them() {
    let text = "time, cpu, value\n10, 1, 2\n20, , 3\n20, 7\n";
    let read = |columns: &SeriesColumns| points(text, columns);
    let values = |columns| read(&columns).unwrap().iter().map(|point| point.value).collect::<Vec<_>>();
    assert_eq!(values(select_columns(None, None))[..2], [2.0, 3.0]);
    assert!(values(select_columns(None, None))[2].is_nan(), "the row is truncated");
    assert_eq!(values(select_columns(Some("TIME"), Some("cpu")))[0], 1.0);
    let message = |columns| format!("{:#}", read(&columns).unwrap_err());
    assert!(message(select_columns(None, Some("memory"))).contains("available columns: time, cpu, value"));
    assert!(message(select_columns(Some("cpu"), None)).contains("line 3: `` in column `cpu` is not a time"));
    assert!(points("time\n1\n", &select_columns(None, None)).is_err());
}

#[test]
fn columns_are_detected_from_their_content() {
    let first = |text: &str| {
        points(text, &SeriesColumns::default()).map(|points| (points[0].at / 1_000_000, points[0].value))
    };
    for text in [
        "id,timestamp,value\n1,2026-03-02,21.5\n2,2026-03-03,21.6\n",
        "id;temperature;measured\n1;21,5;02.03.2026\n2;21,6;03.03.2026\n",
        "temperature,seconds,epoch\n21.5,7,1772409600\n21.6,8,1772496000\n",
        "when,sensor,reading\n3/2/2026,a,21.5\n3/13/2026,b,21.6\n",
    ] {
        assert_eq!(first(text).unwrap(), (1_772_409_600, 21.5), "{text}");
    }
    let message = |text| format!("{:#}", first(text).unwrap_err());
    assert!(message("id,value\n1,21.5\n2,21.6\n").contains("--time"));
    assert!(
        message("name,created,updated,value\na,2026-03-02,2026-03-02,1\n")
            .contains("`created` and `updated`")
    );
}

#[test]
fn series_without_a_readable_value_is_an_error() {
    let message = |text| points(text, &SeriesColumns::default()).unwrap_err().to_string();
    assert!(message("time,value\n1,\n2,off\n").contains("no value that can be read; line 3 has `off`"));
    assert!(
        message("time,value\n1,5\n2,about 7\n")
            .contains("line 3: `about 7` in column `value` is not a number")
    );
    assert_eq!(points("time,value\n1,5\n2,off\n3,n/a\n", &SeriesColumns::default()).unwrap().len(), 3);
}

#[test]
fn exports_of_loggers_give_the_oldest_measurement_first() {
    for text in [
        "#,\"Date Time, GMT+01:00\",Temp\n1,2026-03-02 09:00,21.5\n2,2026-03-02 10:00,22\n",
        "scan,time,channel,temp\n9,2026-03-02 10:00,4,23\n8,2026-03-02 09:00,4,22\n7,2026-03-02 08:00,4,21.5\n",
        "Datum;Uhrzeit;Wert\n02.03.2026;08:00;21,5\n02.03.2026;09:00;22\nSumme;;43,5\n",
        "2026-03-02 08:00,21.5\n2026-03-02 09:00,22\n",
        "#datatype,string,long,dateTime,double\n,result,table,_time,_value\n,,0,2026-03-02T08:00:00Z,21.5\n",
    ] {
        let first = points(text, &SeriesColumns::default()).unwrap()[0];
        assert_eq!(first, SeriesPoint { at: 1_772_438_400_000_000, value: 21.5 }, "{text}");
    }
    let error = points("time,n\n10,1\n20,2\n30,3\n", &SeriesColumns::default()).unwrap_err();
    assert!(format!("{error:#}").contains("--value"), "{error:#}");
}

#[test]
fn condition_selects_one_of_several_series() {
    let columns =
        SeriesColumns { conditions: vec![parse_condition("sensor=b").unwrap()], ..SeriesColumns::default() };
    let read = points("time,sensor,value\n0,a,1\n0,b,2\n", &columns).unwrap();
    assert_eq!(read, [SeriesPoint { at: 0, value: 2.0 }]);
    assert!(points("time,sensor,value\n0,a,1\n", &columns).is_err());
}
