package gossip

import (
	"github.com/fxamacker/cbor/v2"
	"github.com/hashicorp/memberlist"
)

// NodeMetadata is the information that a node publishes about itself. Overlong fields are truncated.
type NodeMetadata struct {
	Name        string `cbor:"1,keyasint,omitempty"`
	NodeAddr    string `cbor:"2,keyasint,omitempty"` // host:port of its port for Raft traffic and requests
	Version     string `cbor:"3,keyasint,omitempty"`
	FilesDigest string `cbor:"4,keyasint,omitempty"` // digest of its configuration files
}

// The maximum lengths of NodeMetadata's fields, in bytes. Together they fit in memberlist's 512 bytes of node metadata.
const (
	maxNameLen    = 128
	maxNodeLen    = 128
	maxVersionLen = 64
	maxFilesLen   = 96
)

func (m NodeMetadata) truncated() NodeMetadata {
	clip := func(s string, maxLen int) string { return s[:min(len(s), maxLen)] }
	return NodeMetadata{
		Name:        clip(m.Name, maxNameLen),
		NodeAddr:    clip(m.NodeAddr, maxNodeLen),
		Version:     clip(m.Version, maxVersionLen),
		FilesDigest: clip(m.FilesDigest, maxFilesLen),
	}
}

func (m NodeMetadata) encode() []byte {
	b, _ := cbor.Marshal(m.truncated()) // encoding four strings can't fail
	return b
}

// metadataDecoder decodes metadata from other nodes. Its limits are tight, because that input is untrusted.
var metadataDecoder = func() cbor.DecMode {
	// The options are constant and valid, so this can't fail.
	mode, _ := cbor.DecOptions{
		MaxMapPairs: 16, MaxArrayElements: 16, MaxNestedLevels: 4, UTF8: cbor.UTF8DecodeInvalid,
	}.DecMode()
	return mode
}()

// decodeNodeMetadata decodes untrusted metadata from another node. It returns an empty value if the data is invalid.
func decodeNodeMetadata(b []byte) NodeMetadata {
	var m NodeMetadata
	if len(b) > memberlist.MetaMaxSize || metadataDecoder.Unmarshal(b, &m) != nil {
		return NodeMetadata{}
	}
	return m.truncated()
}
