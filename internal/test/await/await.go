// Package await lets a test wait for something that happens in real time, outside testing/synctest. It starts no
// goroutines.
//
// All waits have the same limit, which only ends a test that hangs. No test may rely on it for anything else.
package await

import (
	"context"
	"errors"
	"testing"
	"time"
)

// Limit is how long a wait may last. It is far more than any step needs, also on an overloaded host.
const Limit = 3 * time.Minute

// maxPause is the longest pause between two checks. Pauses begin short and grow, so that polling costs little CPU.
const maxPause = 100 * time.Millisecond

// NoError calls check until it returns nil. After Limit, it fails the test with the last error.
func NoError(t testing.TB, description string, check func() error) {
	t.Helper()
	deadline := time.Now().Add(Limit)
	for pause := time.Millisecond; ; pause = min(pause+pause/4, maxPause) {
		err := check()
		if err == nil {
			return
		}
		if time.Now().After(deadline) {
			t.Fatalf("wait for %s: %v", description, err)
		}
		time.Sleep(pause)
	}
}

// True calls condition until it returns true. After Limit, it fails the test.
func True(t testing.TB, description string, condition func() bool) {
	t.Helper()
	NoError(t, description, func() error {
		if !condition() {
			return errors.New("timed out")
		}
		return nil
	})
}

// Receive returns the next value from ch, or the zero value once ch is closed. After Limit, it fails the test.
func Receive[T any](t testing.TB, description string, ch <-chan T) (value T) {
	t.Helper()
	select {
	case value = <-ch:
	case <-time.After(Limit):
		t.Fatalf("wait for %s: timed out", description)
	}
	return value
}

// Context returns a context that ends after Limit, or with the test.
func Context(t testing.TB) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), Limit)
	t.Cleanup(cancel)
	return ctx
}
