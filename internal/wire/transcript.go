package wire

import "encoding/binary"

// A transcript is the data that a machine signs to prove its identity. It starts with one of these labels, so that the
// signature can't be used for any other purpose.
const (
	helloLabel = "saltpeter wrapper hello v1"
	waitLabel  = "saltpeter wrapper wait v1"
)

// ExporterLabel is the label with which the wrapper and the gateway each derive 32 bytes from their TLS connection (RFC
// 5705). The machine signs those bytes, so its signature is valid only on that connection.
const ExporterLabel = "EXPORTER-saltpeter-wrapper-v1"

// HandshakeTranscript returns the bytes that a machine signs to prove its identity in its hello message.
//
// exporter holds bytes derived from the TLS connection (see ExporterLabel). They tie the signature to that connection.
func HandshakeTranscript(cluster, launch, machine string, nonce, challenge, exporter []byte) []byte {
	return joinWithLengths(
		[]byte(helloLabel), []byte(cluster), []byte(launch), []byte(machine), nonce, challenge, exporter,
	)
}

// StandbyTranscript is like HandshakeTranscript, but for a standby wrapper. Such a wrapper connects before there is
// anything to run, so it has no launch ID or nonce to sign.
func StandbyTranscript(cluster, machine string, challenge, exporter []byte) []byte {
	return joinWithLengths([]byte(waitLabel), []byte(cluster), []byte(machine), challenge, exporter)
}

// joinWithLengths concatenates parts. It prefixes each part with its length, so that different inputs never produce
// the same bytes.
func joinWithLengths(parts ...[]byte) []byte {
	var out []byte
	for _, part := range parts {
		out = binary.AppendUvarint(out, uint64(len(part)))
		out = append(out, part...)
	}
	return out
}
