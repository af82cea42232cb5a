;; Converts whole degrees Celsius to Fahrenheit: `25` or `[25]` gives `77`, and `-1` gives `30.2`.
(module
  (import "kailash" "fail" (func $fail (param i32 i32)))
  (memory (export "memory") 1)
  (data (i32.const 0) "the input must be one whole number, such as 25")
  ;; The output is written backwards from address 128, where the input starts.
  (global $output (mut i32) (i32.const 128))

  (func $reject (call $fail (i32.const 0) (i32.const 46)) (unreachable))

  (func $prepend (param $character i32)
    (global.set $output (i32.sub (global.get $output) (i32.const 1)))
    (i32.store8 (global.get $output) (local.get $character)))

  (func $prepend_last_digit (param $number i32)
    (call $prepend (i32.add (i32.const 0x30) (i32.rem_u (local.get $number) (i32.const 10)))))

  ;; Returns the address at which the host writes the input.
  (func (export "alloc") (param $len i32) (result i32)
    (if (i32.gt_u (local.get $len) (i32.const 9)) (then (call $reject)))
    (i32.const 128))

  (func $parse (param $at i32) (param $end i32) (result i32)
    (local $sign i32) (local $number i32) (local $digit i32)
    (if (i32.eq (i32.load8_u (local.get $at)) (i32.const 0x5b)) ;; [
      (then
        (local.set $at (i32.add (local.get $at) (i32.const 1)))
        (local.set $end (i32.sub (local.get $end) (i32.const 1)))))
    (local.set $sign (i32.const 1))
    (if (i32.eq (i32.load8_u (local.get $at)) (i32.const 0x2d)) ;; -
      (then
        (local.set $sign (i32.const -1))
        (local.set $at (i32.add (local.get $at) (i32.const 1)))))
    (loop $digits
      (local.set $digit (i32.sub (i32.load8_u (local.get $at)) (i32.const 0x30)))
      (if (i32.gt_u (local.get $digit) (i32.const 9)) (then (call $reject)))
      (local.set $number (i32.add (i32.mul (local.get $number) (i32.const 10)) (local.get $digit)))
      (local.set $at (i32.add (local.get $at) (i32.const 1)))
      (br_if $digits (i32.lt_u (local.get $at) (local.get $end))))
    (if (i32.gt_u (local.get $number) (i32.const 100_000_000)) (then (call $reject)))
    (i32.mul (local.get $sign) (local.get $number)))

  ;; Returns the address of the output in the upper 32 bits, and its length in the lower ones.
  (func (export "call") (param $ptr i32) (param $len i32) (result i64)
    (local $tenths i32) (local $rest i32)
    (local.set $tenths
      (i32.add (i32.const 320)
        (i32.mul (i32.const 18) (call $parse (local.get $ptr) (i32.add (local.get $ptr) (local.get $len))))))
    (local.set $rest
      (select (i32.sub (i32.const 0) (local.get $tenths)) (local.get $tenths)
        (i32.lt_s (local.get $tenths) (i32.const 0))))
    (if (i32.rem_u (local.get $rest) (i32.const 10))
      (then (call $prepend_last_digit (local.get $rest)) (call $prepend (i32.const 0x2e)))) ;; .
    (loop $digits
      (local.set $rest (i32.div_u (local.get $rest) (i32.const 10)))
      (call $prepend_last_digit (local.get $rest))
      (br_if $digits (i32.ge_u (local.get $rest) (i32.const 10))))
    (if (i32.lt_s (local.get $tenths) (i32.const 0)) (then (call $prepend (i32.const 0x2d)))) ;; -
    (i64.or
      (i64.shl (i64.extend_i32_u (global.get $output)) (i64.const 32))
      (i64.extend_i32_u (i32.sub (i32.const 128) (global.get $output))))))
