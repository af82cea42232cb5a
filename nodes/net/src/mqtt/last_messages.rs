//! Remembers the last message of each topic, so that a source recognises a retained message that it has already emitted.

use kailash_core::{Text, lru::LruMap, node::StageState};
use rumqttc::Publish;

/// The prefix of the state entries. Each has the hash of a payload, under the name of its topic.
const KEY_PREFIX: &str = "last/";

/// The number of topics that are remembered. Topics may contain the ids of requests, and so be without number.
const MAX_TOPICS: usize = 100_000;

/// The hashes of the last payloads of the most recently used topics.
pub(super) struct LastMessages {
    by_topic: LruMap<Text, LastMessage>,
    /// Whether the state of the source has them too, for the next start.
    is_stored: bool,
}

struct LastMessage {
    state_key: Text,
    hash: i64,
}

impl LastMessages {
    pub(super) fn in_memory() -> Self {
        Self { by_topic: LruMap::new(MAX_TOPICS), is_stored: false }
    }

    /// Continues with the messages that `state` has, and stores further ones there.
    pub(super) fn stored_in(state: &StageState) -> Self {
        let mut by_topic = LruMap::new(MAX_TOPICS);
        for (key, hash) in state.iter() {
            if let Some((topic, hash)) = key.strip_prefix(KEY_PREFIX).zip(hash.as_i64()) {
                by_topic.insert(Text::from(topic), LastMessage { state_key: key.clone(), hash });
            }
        }
        Self { by_topic, is_stored: true }
    }

    /// Removes the messages from the `state` of a source that does not keep them up to date.
    pub(super) fn remove_from(state: &mut StageState) {
        let keys: Vec<Text> =
            state.iter().map(|(key, _)| key).filter(|key| key.starts_with(KEY_PREFIX)).cloned().collect();
        for key in keys {
            state.remove(&key);
        }
    }

    /// Records `message` as the last one of its topic. Returns whether the one before had the same payload.
    pub(super) fn replace(&mut self, message: &Publish, state: &mut StageState) -> bool {
        let topic = Text::from(String::from_utf8_lossy(&message.topic).as_ref());
        let hash = hash_of(&message.payload);

        let last = match self.by_topic.touch(&topic) {
            Some(index) => {
                let last = self.by_topic.get_index_mut(index);
                if std::mem::replace(&mut last.hash, hash) == hash {
                    return true;
                }
                last
            }
            None => {
                let state_key = format!("{KEY_PREFIX}{topic}").into();
                let (index, evicted) = self.by_topic.insert(topic, LastMessage { state_key, hash });
                if let Some(evicted) = evicted {
                    state.remove(&evicted.state_key);
                }
                self.by_topic.get_index_mut(index)
            }
        };

        if self.is_stored {
            state.set(last.state_key.clone(), hash);
        }
        false
    }
}

fn hash_of(payload: &[u8]) -> i64 {
    let mut bytes = [0; 8];
    bytes.copy_from_slice(&blake3::hash(payload).as_bytes()[..8]);
    i64::from_le_bytes(bytes)
}
