package wire

import "encoding/binary"

// Every transcript starts with one of these labels, so that its signature is not valid for anything else that the same
// key signs.
const (
	helloLabel = "saltpeter wrapper hello v1"
	waitLabel  = "saltpeter wrapper wait v1"
)

// ExporterLabel is the label of the TLS exporter (RFC 5705) that binds a proof to its connection. Both sides export 32
// bytes.
const ExporterLabel = "EXPORTER-saltpeter-wrapper-v1"

// HandshakeTranscript returns the bytes that a machine signs to prove its identity in its hello message. They consist
// of a fixed label and all arguments. Each part is prefixed with its length, so different inputs never produce the same
// bytes.
//
// exporter is keying material exported from the TLS connection, which ties the signature to that connection.
func HandshakeTranscript(cluster, launch, machine string, nonce, challenge, exporter []byte) []byte {
	return joinWithLengths(
		[]byte(helloLabel), []byte(cluster), []byte(launch), []byte(machine), nonce, challenge, exporter,
	)
}

// StandbyTranscript returns the bytes that a standby wrapper signs to prove its machine's identity. A standby wrapper
// connects ahead of any launch, so the launch ID and nonce of HandshakeTranscript are omitted.
func StandbyTranscript(cluster, machine string, challenge, exporter []byte) []byte {
	return joinWithLengths([]byte(waitLabel), []byte(cluster), []byte(machine), challenge, exporter)
}

func joinWithLengths(parts ...[]byte) []byte {
	var out []byte
	for _, part := range parts {
		out = binary.AppendUvarint(out, uint64(len(part)))
		out = append(out, part...)
	}
	return out
}
