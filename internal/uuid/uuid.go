// Package uuid generates random UUIDs. It starts no goroutines.
package uuid

import (
	"crypto/rand"
	"fmt"
)

// New returns a random UUID (version 4).
func New() string {
	var b [16]byte
	_, _ = rand.Read(b[:])  // never fails
	b[6] = b[6]&0x0f | 0x40 // version 4
	b[8] = b[8]&0x3f | 0x80 // the variant of RFC 9562
	return fmt.Sprintf("%x-%x-%x-%x-%x", b[:4], b[4:6], b[6:8], b[8:10], b[10:])
}
