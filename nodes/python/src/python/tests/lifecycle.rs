//! Tests of worker startup, reuse and termination.

use super::*;

#[tokio::test]
async fn worker_is_reused() {
    let pool = pool();
    assert_eq!(pid(&pool).await, pid(&pool).await);
}

#[tokio::test]
async fn two_calls_overlap() {
    // Each call waits for a file from the other, which only trusted code can create.
    let directory = tempfile::tempdir().unwrap();
    let code = "import os, time\nopen(os.path.join(place, mine), 'w').close()\n\
        while not os.path.exists(os.path.join(place, other)): time.sleep(0.001)\nresult = os.getpid()";
    let meet = |mine: &str, other: &str| Call {
        sandbox: Sandbox::Trusted,
        ..call_with_inputs(code, &json!({"place": directory.path(), "mine": mine, "other": other}))
    };
    let pool = PythonPool::new(PythonSettings { max_workers: 2, ..PythonSettings::default() });
    let (first, second) = tokio::join!(run(&pool, meet("a", "b")), run(&pool, meet("b", "a")));
    assert_ne!(first, second);
}

#[tokio::test]
async fn worker_count_stays_within_the_limit() {
    let pool = PythonPool::new(PythonSettings { max_workers: 2, ..PythonSettings::default() });
    let code = "import os\nresult = os.getpid()";
    let calls: Vec<_> = (0..8)
        .map(|_| {
            let pool = pool.clone();
            tokio::spawn(async move { run(&pool, call(code)).await.as_i64().unwrap() })
        })
        .collect();
    let mut pids = std::collections::BTreeSet::new();
    for call in calls {
        pids.insert(call.await.unwrap());
    }
    assert!(pids.len() <= 2, "{pids:?}");
}

#[tokio::test]
async fn trusted_and_restricted_code_never_share_a_worker() {
    let pool = single_worker_pool();
    let restricted = pid(&pool).await;
    let worker = watch(restricted);
    let code = "import os\nresult = os.getpid()";
    assert_ne!(run(&pool, trusted(code)).await, json!(restricted));
    // The pool allows one worker, so the other was evicted.
    wait_for_exit(worker).await;
    assert_eq!(
        run(&pool, call("try:\n    open('/etc/passwd')\n    result = True\nexcept OSError: result = False"))
            .await,
        json!(false)
    );
}

#[tokio::test]
async fn dropped_call_kills_its_worker() {
    let pool = single_worker_pool();
    let worker = watch(pid(&pool).await);
    assert!(worker.is_some());
    let running = tokio::spawn({
        let pool = pool.clone();
        async move { pool.call(call("while True: pass")).await.map(drop) }
    });
    tokio::task::yield_now().await;
    running.abort();
    assert!(running.await.unwrap_err().is_cancelled());
    wait_for_exit(worker).await;
    assert_eq!(run(&pool, call("result = 1")).await, json!(1));
}

#[tokio::test]
async fn dropping_the_last_handle_kills_all_workers() {
    let pool = pool();
    let worker = watch(pid(&pool).await);
    let other = pool.clone();
    drop(pool);
    assert_eq!(run(&other, call("result = 1")).await, json!(1));
    drop(other);
    wait_for_exit(worker).await;
}

#[tokio::test]
async fn shutdown_kills_workers_and_rejects_calls() {
    let pool = pool();
    let process = pid(&pool).await;
    pool.shutdown().await;
    assert!(watch(process).is_none(), "the process must have exited after shutdown");
    assert!(matches!(fail(&pool, call("result = 1")).await, PythonError::Closed));
}

#[tokio::test]
async fn shutdown_waits_for_running_calls() {
    let pool = pool();
    let running = pool.call(call("import time\ntime.sleep(0.05)\nresult = 1"));
    let (result, ()) = tokio::join!(running, async {
        tokio::task::yield_now().await;
        pool.shutdown().await;
    });
    assert_eq!(value(&result.unwrap()), json!(1));
}

#[tokio::test]
async fn idle_worker_is_evicted() {
    let settings = PythonSettings { idle_timeout: Duration::from_millis(50), ..PythonSettings::default() };
    let pool = PythonPool::new(settings);
    let worker = watch(pid(&pool).await);
    wait_for_exit(worker).await;
    assert_eq!(run(&pool, call("result = 1")).await, json!(1));
}

#[tokio::test]
async fn worker_is_replaced_after_max_calls() {
    let pool =
        PythonPool::new(PythonSettings { max_workers: 1, calls_per_worker: 2, ..PythonSettings::default() });
    let first = pid(&pool).await;
    let second = pid(&pool).await;
    let third = pid(&pool).await;
    assert_eq!(first, second);
    assert_ne!(second, third);
}

#[tokio::test]
async fn child_processes_are_killed_with_their_worker() {
    let pool = pool();
    let code = "import subprocess\nresult = subprocess.Popen(['/bin/sleep', '1000']).pid";
    let child = run(&pool, trusted(code)).await.as_i64().unwrap();
    let child = watch(child.try_into().unwrap());
    assert!(child.is_some());
    drop(pool);
    wait_for_exit(child).await;
}

#[tokio::test]
async fn missing_interpreter_is_reported_with_a_hint() {
    let settings =
        PythonSettings { interpreter: Some("/nowhere/python3".into()), ..PythonSettings::default() };
    let error = fail(&PythonPool::new(settings), call("result = 1")).await;
    assert!(
        matches!(&error, PythonError::NoInterpreter { hint } if hint.contains("/nowhere/python3")),
        "{error:?}"
    );
    let settings = PythonSettings { interpreter: Some("/bin/true".into()), ..PythonSettings::default() };
    let error = fail(&PythonPool::new(settings), call("result = 1")).await;
    assert!(matches!(&error, PythonError::NoInterpreter { .. }), "{error:?}");
}

#[test]
fn pool_can_be_created_without_a_runtime() {
    drop(pool());
}

/// A helper, not a test: the process that the next test kills.
#[tokio::test]
#[ignore = "runs until it is killed"]
async fn keeps_a_worker_busy() {
    let pool = single_worker_pool();
    println!("worker {}", pid(&pool).await);
    fail(&pool, call("while True: pass")).await;
}

#[tokio::test]
async fn workers_do_not_outlive_a_process_that_is_killed() {
    use tokio::io::{AsyncBufReadExt, BufReader};

    let (_, module) = module_path!().split_once("::").unwrap();
    let mut process = tokio::process::Command::new(std::env::current_exe().unwrap())
        .args([&format!("{module}::keeps_a_worker_busy"), "--exact", "--ignored", "--nocapture"])
        .stdout(std::process::Stdio::piped())
        .kill_on_drop(true)
        .spawn()
        .unwrap();
    let mut lines = BufReader::new(process.stdout.take().unwrap()).lines();
    let worker = loop {
        let line = lines.next_line().await.unwrap().expect("the process prints its worker id");
        if let Some((_, pid)) = line.split_once("worker ") {
            break watch(pid.parse().unwrap());
        }
    };
    assert!(worker.is_some());
    process.kill().await.unwrap();
    wait_for_exit(worker).await;
}

#[test]
fn pool_works_across_consecutive_runtimes() {
    let pool = PythonPool::new(PythonSettings::default());
    for _ in 0..2 {
        let executor = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        let reply = executor.block_on(pool.call(call("result = 1 + 1")));
        assert_eq!(reply.unwrap().value, b"2");
    }
}
