# Calls a module that returns its input. `kailash fn new` creates the project of a real one, for `module: function.wasm`.
format: "2.0"
nodes:
  echo:
    type: WebAssembly
    config:
      data: { celsius: 25 }
      memory_mb: 1
      timeout_seconds: 5
      wat: |
        (module
          (memory (export "memory") 1)
          (func (export "alloc") (param $len i32) (result i32) (i32.const 0))
          ;; The output starts at address 0, and is as long as the input.
          (func (export "call") (param $ptr i32) (param $len i32) (result i64)
            (i64.extend_i32_u (local.get $len))))
