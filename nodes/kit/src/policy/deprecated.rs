//! Functions that only programs of earlier releases call.

use super::NodePolicy;

impl NodePolicy {
    /// Returns whether a node type of Kailash 0.2.0 works on a file or a folder of its host.
    #[deprecated(note = "use `Node::uses_files`, which knows every node type")]
    #[must_use]
    pub fn is_file_node(type_name: &str) -> bool {
        const FILE_NODES: &str = "AuditLog CopyFile CSVReader CSVWriter DeleteFile DirectoryReader DocumentProcessor \
            FaceDetector FileDiscovery FileReader FileSearch FileWriter Forecast JSONLinesLog JSONLinesReader \
            JSONLinesWriter JSONReader JSONWriter MoveFile ONNXModel TextReader TextWriter VideoReader";
        FILE_NODES.split(' ').any(|name| name == type_name)
    }
}
