//! Files, devices, and cameras that misbehave.

use std::{
    fs,
    time::{Duration, Instant},
};

use kailash_core::{Retry, testing::NodeTest};
use tokio::{
    io::{AsyncBufReadExt, AsyncWriteExt, BufReader},
    net::TcpListener,
};

use super::*;
use crate::vision::picture;

fn file_config(path: &Path) -> Value {
    value!({"file_path": (path.to_str()), "fps": 0})
}

/// Returns a listener that must stay without a connection, as `was_contacted` tells.
fn bystander() -> std::net::TcpListener {
    let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    listener.set_nonblocking(true).unwrap();
    listener
}

fn was_contacted(bystander: &std::net::TcpListener) -> bool {
    bystander.accept().is_ok()
}

#[tokio::test]
async fn usual_formats_give_each_frame_once_for_each_play() {
    let folder = tempfile::tempdir().unwrap();
    // MPEG-2 has no rate of 12.5, so its encoder leaves a frame out.
    for (name, count) in [("h264.mp4", 63), ("concat:it's 1|2.mkv", 63), ("mpeg4.avi", 63), ("mpeg2.ts", 62)]
    {
        let config = value!({"file_path": (encode(folder.path(), name).to_str()), "fps": 0, "repeat": 2});
        let frames = pull(&mut *open(config, None), usize::MAX).await.unwrap();
        assert_eq!(frames.len(), 2 * count, "{name}");
        let (first, second) = frames.split_at(count);
        assert!(first.iter().zip(second).all(|(a, b)| a.value == b.value), "{name}");
        assert_eq!(picture::decode(first[0].value.as_bytes().unwrap()).unwrap().dimensions(), (160, 90));
    }
}

/// Writes five frames of one colour at `rate` with the further `options` of ffmpeg, and returns what the node reads.
async fn read_back(rate: &str, options: &str) -> Vec<kailash_core::node::Item> {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("red.mp4");
    let status = std::process::Command::new("ffmpeg")
        .args(["-nostdin", "-loglevel", "error", "-f", "lavfi", "-i"])
        .arg(format!("color=c=0xc81e1e:s=64x48:r={rate},format=rgb24"))
        .args(format!("-frames:v 5 -pix_fmt yuv420p {options}").split_whitespace())
        .arg(&path)
        .status();
    assert!(status.unwrap().success());

    pull(&mut *open(file_config(&path), None), usize::MAX).await.unwrap()
}

#[tokio::test]
async fn colours_are_kept_in_each_matrix_and_range() {
    for (matrix, tag, range) in [
        ("bt601", "smpte170m", "tv"),
        ("bt709", "bt709", "tv"),
        ("bt709", "bt709", "pc"),
        ("bt2020", "bt2020nc", "tv"),
    ] {
        let options = format!(
            "-vf scale=out_color_matrix={matrix}:out_range={range} -colorspace {tag} -color_range {range}"
        );
        let frames = read_back("10", &options).await;

        let colour = picture::decode(frames[0].value.as_bytes().unwrap()).unwrap().get_pixel(8, 8).0;
        let is_near = colour.iter().zip([200, 30, 30]).all(|(found, wanted)| found.abs_diff(wanted) <= 5);
        assert!(is_near, "{matrix} in the range {range}: {colour:?}");
    }
}

#[tokio::test]
async fn time_lapse_gives_all_its_frames() {
    assert_eq!(read_back("1/5", "").await.len(), 5);
}

#[tokio::test]
async fn video_that_changes_its_resolution_keeps_the_first() {
    let folder = tempfile::tempdir().unwrap();
    let path = encode(folder.path(), "clip.h264");
    let video = example("bunny_320x180_mjpeg.avi");
    let options = ["-nostdin", "-loglevel", "error", "-i", &video, "-pix_fmt", "yuv420p", "-f", "h264", "-"];
    let larger = std::process::Command::new("ffmpeg").args(options).output().unwrap().stdout;
    fs::write(&path, [fs::read(&path).unwrap(), larger].concat()).unwrap();
    let frames = pull(&mut *open(file_config(&path), None), usize::MAX).await.unwrap();
    assert_eq!(frames.len(), 2 * 63);
    assert_eq!(picture::decode(frames[100].value.as_bytes().unwrap()).unwrap().dimensions(), (160, 90));
}

#[tokio::test]
async fn file_resumes_after_its_last_frame_and_plays_at_its_own_rate() {
    let folder = tempfile::tempdir().unwrap();
    let path = encode(folder.path(), "clip.mp4");
    let all = pull(&mut *open(file_config(&path), None), 63).await.unwrap();
    let mut first = open(file_config(&path), None);
    pull(&mut *first, 58).await.unwrap();
    let mut second = open(value!({"file_path": (path.to_str())}), None);
    *second.state().unwrap() = first.state().unwrap().clone();
    let started = Instant::now();
    assert_eq!(pull(&mut *second, 63).await.unwrap(), all[58..]);
    assert!(started.elapsed() >= Duration::from_millis(320), "five frames span four intervals of 80 ms");
}

#[tokio::test]
async fn truncated_file_gives_its_frames_and_a_warning() {
    let folder = tempfile::tempdir().unwrap();
    let path = encode(folder.path(), "clip.mkv");
    let content = fs::read(&path).unwrap();
    fs::write(&path, &content[..content.len() / 2]).unwrap();
    let node = NodeTest::new::<VideoInput>(file_config(&path), &Services::default()).unwrap();
    let frames = node.stream(value!({}), vec![]).await.unwrap().items.remove(0);
    assert!((1..63).contains(&frames.len()), "{}", frames.len());
    assert_eq!(node.warnings()[0].1.code(), "video.damaged");
}

#[tokio::test]
async fn playlist_reaches_no_other_file_or_host() {
    let folder = tempfile::tempdir().unwrap();
    encode(folder.path(), "other.ts");
    let server = bystander();
    let playlist =
        |entry: &str| format!("#EXTM3U\n#EXT-X-TARGETDURATION:5\n#EXTINF:5,\n{entry}\n#EXT-X-ENDLIST\n");
    for (name, content) in [
        ("concat.mp4", "ffconcat version 1.0\nfile other.ts\n".to_owned()),
        ("local.m3u8", playlist("other.ts")),
        ("remote.m3u8", playlist(&format!("http://{}/a.ts", server.local_addr().unwrap()))),
    ] {
        let path = folder.path().join(name);
        fs::write(&path, content).unwrap();
        assert_eq!(failure(file_config(&path), None).await, "video.format", "{name}");
    }
    assert!(!was_contacted(&server));
}

#[tokio::test]
async fn device_host_and_secret_must_be_listed() {
    let folder = tempfile::tempdir().unwrap();
    let server = bystander();
    let url = format!("rtsp://admin@{}/", server.local_addr().unwrap());
    let policy = value!({"programs": ["ffmpeg"], "read": [(folder.path().to_str())]});
    for (config, code) in [
        (value!({"device": (folder.path().join("video0").to_str())}), "policy.device"),
        (value!({"url": (url.as_str())}), "policy.host"),
        (value!({"url": (url.as_str()), "password": "env:CAMERA_PASSWORD"}), "policy.env"),
    ] {
        assert_eq!(failure(config, Some(&policy)).await, code);
    }
    assert!(!was_contacted(&server));
}

#[tokio::test]
async fn unplugged_device_is_a_retryable_failure() {
    let folder = tempfile::tempdir().unwrap();
    let config = value!({"device": (folder.path().join("video0").to_str()), "resolution": [640, 480]});
    let error = pull(&mut *open(config, None), 1).await.unwrap_err();
    assert_eq!((error.code(), error.retry()), ("camera.closed", Retry::After(Duration::ZERO)));
    assert!(error.message().contains("No such file"), "{error}");
}

#[tokio::test]
async fn first_pull_from_a_silent_camera_fails() {
    let camera = bystander();
    let mut source =
        open(value!({"url": (format!("rtsp://{}/", camera.local_addr().unwrap())), "timeout_s": 0.7}), None);
    let first_pull = source.pull(&context(1), &mut kailash_nodes_kit::testing::FlowOutput::default()).await;
    assert_eq!(first_pull.unwrap_err().code(), "camera.silent");
}

#[tokio::test]
async fn redirect_is_not_followed() {
    assert_eq!(failure_after_redirect("RTSP/1.0 302 Found").await, "camera.redirect");
    // ffmpeg accepts this line, too.
    assert_eq!(failure_after_redirect("RTSP/1.1 302 Found").await, "camera.closed");
}

async fn failure_after_redirect(status_line: &str) -> String {
    let target = bystander();
    let location = format!("rtsp://{}/", target.local_addr().unwrap());
    let camera = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let config = value!({"url": (format!("rtsp://{}/", camera.local_addr().unwrap()))});
    let redirect = async {
        let mut stream = BufReader::new(camera.accept().await.unwrap().0);
        let mut request = String::new();
        while !request.ends_with("\r\n\r\n") {
            assert!(stream.read_line(&mut request).await.unwrap() > 0);
        }
        let response = format!("{status_line}\r\nCSeq: 1\r\nLocation: {location}\r\n\r\n");
        stream.write_all(response.as_bytes()).await.unwrap();
        stream
    };
    let (code, _stream) = tokio::join!(failure(config, None), redirect);
    assert!(!was_contacted(&target));
    code
}
