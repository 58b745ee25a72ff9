package saltpeter

import (
	"crypto/sha256"
	"encoding/binary"
	"math/bits"
	"time"
)

// Moment says when a machine starts the job, counted from the launch: somewhere within Splay, and at every run the same.
func (j *Job) Moment(machine string) time.Duration {
	sum := sha256.Sum256([]byte(j.Name + "\x00" + machine))
	moment, _ := bits.Mul64(binary.BigEndian.Uint64(sum[:]), uint64(max(j.Splay, 0)))
	return time.Duration(moment) //nolint:gosec // less than Splay
}

// SplayProgress records how far a run has come with its splay delays. Due and BatchEnd are positions among its targets.
type SplayProgress struct {
	BeganMillis int64  `cbor:"1,keyasint,omitempty"` // when the delays of the present batch began
	NextMillis  int64  `cbor:"2,keyasint,omitempty"` // when the next delay ends; 0 if the batch has none left
	Due         uint32 `cbor:"3,keyasint,omitempty"` // the first target whose delay isn't over
	BatchEnd    uint32 `cbor:"4,keyasint,omitempty"` // the first target of the next batch
}
