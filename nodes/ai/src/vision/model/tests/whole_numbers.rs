//! Tests that no whole number changes silently in a model.

use super::{onnx_file::integer, *};

fn with_integers() -> OnnxFile {
    OnnxFile::default().input("n", INT64, &[2])
}

#[tokio::test]
async fn integer_that_overflows_inside_the_model_fails_the_item() {
    let scaled = || with_integers().whole_number("factor", 1000);
    let cast = OnnxFile::default().input("n", FLOAT, &[2]).node("Cast", "n", &["y"], &[integer("to", INT64)]);
    for (model, large) in [
        (scaled().output("y", "Mul", &["n", "factor"]), value!([1, 3_000_000])),
        (with_integers().output("y", "Add", &["n", "n"]), value!([1, (-2_000_000_000)])),
        (with_integers().output("y", "ReduceProd", &["n"]), value!([3_000_000, 1000])),
        (cast.declare("y"), value!([1.0, 3e9])),
    ] {
        let node = node(model, value!({})).unwrap();
        let outputs = result(&node, value!([1, 2_000_000])).await.unwrap();
        assert_eq!(outputs.as_map().unwrap().len(), 1);

        let error = result(&node, large).await.unwrap_err();
        assert_eq!(error.code(), "onnx.input");
        assert!(error.message().contains("needs 64 bits"), "{error}");
    }
}

#[test]
fn model_with_a_constant_beyond_32_bits_is_refused() {
    let model = with_integers().whole_number("day", 86_400_000_000).output("y", "Div", &["n", "day"]);
    let error = node(model, value!({})).err().unwrap();
    assert!(error.message().contains("`day` needs 64 bits"), "{error}");
}

#[tokio::test]
async fn whole_number_that_its_input_cannot_hold_fails_the_item() {
    for (element, number, expected) in
        [(INT64, 3_000_000_000_i64, "does not fit"), (FLOAT, 16_777_217, "lose digits")]
    {
        let node = node(OnnxFile::default().input("n", element, &[2]).output("y", "Neg", &["n"]), value!({}))
            .unwrap();
        result(&node, value!([1, 16_777_218])).await.unwrap();

        let error = result(&node, value!([1, number])).await.unwrap_err();
        assert!(error.message().contains(expected), "{error}");
    }
}
