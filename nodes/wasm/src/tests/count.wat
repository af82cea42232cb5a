;; Returns `{"item": INPUT, "count": N}`, where N counts the calls for the item's key.
;; It traps on an input of more than 200 bytes, after it has written the state.
(module
  (import "kailash" "state_len" (func $state_len (result i32)))
  (import "kailash" "state_read" (func $state_read (param i32)))
  (import "kailash" "state_write" (func $state_write (param i32 i32)))
  (memory (export "memory") 1)
  (data (i32.const 16) ",\"count\":          }")
  (data (i32.const 64) "{\"item\":")
  (func (export "alloc") (param i32) (result i32) (i32.const 72))
  (func (export "call") (param $ptr i32) (param $len i32) (result i64)
    (local $count i32) (local $at i32)
    (if (i32.eq (call $state_len) (i32.const 4)) (then (call $state_read (i32.const 0))))
    (i32.store (i32.const 0) (local.tee $count (i32.add (i32.load (i32.const 0)) (i32.const 1))))
    (call $state_write (i32.const 0) (i32.const 4))
    (if (i32.gt_u (local.get $len) (i32.const 200)) (then (unreachable)))
    (local.set $at (i32.const 35))
    (loop $digits
      (i32.store8 (local.tee $at (i32.sub (local.get $at) (i32.const 1)))
        (i32.add (i32.const 0x30) (i32.rem_u (local.get $count) (i32.const 10))))
      (br_if $digits (local.tee $count (i32.div_u (local.get $count) (i32.const 10)))))
    (memory.copy (i32.add (local.get $ptr) (local.get $len)) (i32.const 16) (i32.const 20))
    (i64.or (i64.const 0x40_0000_0000) (i64.extend_i32_u (i32.add (local.get $len) (i32.const 28))))))
