//! RTSP against the server MediaMTX, which `tests/slow tools` installs. ffmpeg publishes H.264 to it.

use std::{
    env, fs,
    io::{BufRead, BufReader},
    net::{SocketAddr, TcpStream},
    process::{Command, Stdio},
    time::{Duration, Instant},
};

use kailash_core::{Retry, node::Item, testing::reserve_address};
use kailash_test_support::{
    process::KillOnDrop,
    wait::{block_until, wait_until},
};
use tempfile::TempDir;

use super::*;
use crate::vision::picture;

/// Its first letters survive any escaping, and the tests search for those.
const PASSWORD: &str = "s3cret@#$&+(";
const PASSWORD_START: &str = "s3cret";

struct RtspServer {
    address: SocketAddr,
    folder: TempDir,
    /// The publisher and the server, while they run.
    processes: Vec<KillOnDrop>,
}

impl RtspServer {
    fn new(authentication: &str) -> Self {
        let address = reserve_address();
        let folder = tempfile::tempdir().unwrap();
        let config = format!(
            "rtspAddress: {address}\nrtspTransports: [tcp]\nrtspAuthMethods: [{authentication}]\n\
             rtmp: no\nhls: no\nwebrtc: no\nsrt: no\npaths: {{ door: {{}} }}\n\
             authInternalUsers:\n\
             - {{ user: any, permissions: [{{ action: publish }}] }}\n\
             - {{ user: viewer, pass: '{PASSWORD}', permissions: [{{ action: read }}] }}\n"
        );
        fs::write(folder.path().join("server.yml"), config).unwrap();
        fs::write(folder.path().join("password"), PASSWORD).unwrap();
        encode(folder.path(), "clip.mp4");
        let mut server = Self { address, folder, processes: Vec::new() };
        server.start();
        server
    }

    fn start(&mut self) {
        // This program is in `TARGET/debug/deps`.
        let installed = env::current_exe().unwrap().ancestors().nth(3).unwrap().join("mediamtx/bin/mediamtx");
        let log = self.folder.path().join("server.log");
        let server = Command::new(if installed.exists() { installed } else { "mediamtx".into() })
            .arg(self.folder.path().join("server.yml"))
            .stdout(fs::File::create(&log).unwrap())
            .spawn();
        let server = KillOnDrop(server.expect("mediamtx is installed: run `tests/slow tools`"));
        block_until("the server listens", || TcpStream::connect(self.address).is_ok());
        let publisher = Command::new("ffmpeg")
            .args("-nostdin -loglevel error -re -stream_loop -1 -i clip.mp4".split(' '))
            .args("-c copy -f rtsp -rtsp_transport tcp".split(' '))
            .arg(format!("rtsp://{}/door", self.address))
            .current_dir(self.folder.path())
            .spawn();
        self.processes = vec![KillOnDrop(publisher.unwrap()), server];
        block_until("the stream is published", || {
            fs::read_to_string(&log).unwrap().contains("is publishing")
        });
    }

    fn config(&self, path: &str) -> Value {
        let password = format!("file:{}", self.folder.path().join("password").display());
        value!({"url": (format!("rtsp://viewer@{}/{path}", self.address)), "password": password})
    }
}

/// Returns the folders in `/proc` of the running decoders that the threads in `tasks` have started.
fn decoders(tasks: &[PathBuf]) -> Vec<PathBuf> {
    let children = tasks.iter().map(|task| fs::read_to_string(task.join("children")).unwrap_or_default());
    let children: String = children.collect();
    children
        .split_whitespace()
        .map(|id| Path::new("/proc").join(id))
        .filter(|child| is_decoder(child))
        .collect()
}

/// A process that has ended has no arguments, even before it is reaped.
fn is_decoder(process: &Path) -> bool {
    fs::read_to_string(process.join("cmdline")).is_ok_and(|arguments| arguments.contains("mpjpeg"))
}

#[tokio::test]
async fn camera_is_read_again_after_an_outage_and_its_password_never_shows() {
    let mut server = RtspServer::new("digest");
    let policy = value!({
        "programs": ["ffmpeg"],
        "hosts": [(server.address.to_string())],
        "private_addresses": true,
        "secret_files": [(server.folder.path().join("password").to_str())]
    });
    let config = server.config("door");
    let connect = || open(config.clone(), Some(&policy));
    let mut source = connect();
    let frames = Item::values(pull(&mut *source, 3).await.unwrap());
    assert_eq!(picture::decode(frames[2].as_bytes().unwrap()).unwrap().dimensions(), (160, 90));
    let [decoder] = &decoders(&["/proc/thread-self".into()])[..] else { panic!("expected one decoder") };
    for file in ["cmdline", "environ"] {
        assert!(!fs::read_to_string(decoder.join(file)).unwrap().contains(PASSWORD_START), "{file}");
    }

    let no_stream = pull(&mut *open(server.config("other"), None), 1).await.unwrap_err();
    server.processes.clear();
    let closed = pull(&mut *source, usize::MAX).await.unwrap_err();
    let unreachable = pull(&mut *connect(), 1).await.unwrap_err();
    for (error, code) in
        [(no_stream, "camera.closed"), (closed, "camera.closed"), (unreachable, "camera.unreachable")]
    {
        assert_eq!((error.code(), error.retry()), (code, Retry::After(Duration::ZERO)), "{error}");
        assert!(!format!("{error:?}").contains(PASSWORD_START), "{error:?}");
    }

    server.start();
    let mut source = connect();
    assert_eq!(pull(&mut *source, 1).await.unwrap().len(), 1);
    let [decoder] = &decoders(&["/proc/thread-self".into()])[..] else { panic!("expected one decoder") };
    drop(source);
    wait_until("the decoder ends with its node", || !is_decoder(decoder)).await;
}

#[tokio::test]
async fn wrong_password_is_not_retried_and_fps_skips_frames() {
    let server = RtspServer::new("basic");
    let url = |password: &str| format!("rtsp://viewer:{password}@{}/door", server.address);
    let error = pull(&mut *open(value!({"url": (url("s3cret-old"))}), None), 1).await.unwrap_err();
    assert_eq!((error.code(), error.retry()), ("camera.denied", Retry::Never));
    assert!(!format!("{error:?}").contains(PASSWORD_START), "{error:?}");

    let mut source = open(value!({"url": (url("s3cret%40%23$&+(")), "fps": 2}), None);
    let started = Instant::now();
    assert_eq!(pull(&mut *source, 4).await.unwrap().len(), 4);
    assert!(
        started.elapsed() >= Duration::from_millis(900),
        "four frames span two whole intervals of 500 ms"
    );
}

/// Starts itself again as the process that is killed, with the password in its environment.
#[tokio::test]
async fn decoder_inherits_no_password_and_ends_with_a_killed_process() {
    if let Ok(url) = env::var("TEST_CAMERA_URL") {
        let mut source = open(value!({"url": url, "password": "env:TEST_CAMERA_PASSWORD"}), None);
        pull(&mut *source, 1).await.unwrap();
        println!("\nconnected");
        pull(&mut *source, usize::MAX).await.unwrap();
        return;
    }
    let server = RtspServer::new("digest");
    let process = Command::new(env::current_exe().unwrap())
        .args(["decoder_inherits_no_password", "--nocapture"])
        .env("TEST_CAMERA_URL", format!("rtsp://viewer@{}/door", server.address))
        .env("TEST_CAMERA_PASSWORD", PASSWORD)
        .stdout(Stdio::piped())
        .spawn();
    let mut process = KillOnDrop(process.unwrap());
    assert!(
        BufReader::new(process.0.stdout.as_mut().unwrap()).lines().any(|line| line.unwrap() == "connected")
    );
    let tasks = fs::read_dir(format!("/proc/{}/task", process.0.id())).unwrap();
    let tasks: Vec<_> = tasks.map(|task| task.unwrap().path()).collect();
    let [decoder] = &decoders(&tasks)[..] else { panic!("expected one decoder") };
    assert!(!fs::read_to_string(decoder.join("environ")).unwrap().contains(PASSWORD_START));
    drop(process);
    wait_until("the decoder ends with its process", || !is_decoder(decoder)).await;
}
