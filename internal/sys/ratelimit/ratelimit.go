// Package ratelimit provides token buckets by key, which allow a burst and then one event per interval. [RateLimiter]
// is the general limiter, and [LogLimiter] limits log lines. The package starts no goroutines.
package ratelimit

import (
	"sync"
	"time"
)

// Each key has a bucket that holds up to burst tokens, and gains one token per interval. Every event takes a token.
// Instead of a token count, the limiter stores the time at which the bucket will be full again. Taking a token moves
// that time one interval further into the future, so no timer is needed for refills.

// maxKeysPerGeneration limits a RateLimiter's memory use. The limiter keeps two maps of keys, the current and the
// previous generation, and each holds at most this many.
const maxKeysPerGeneration = 4096

// RateLimiter limits the rate of events for each key, with one token bucket per key. When there are many keys, it
// forgets those that have been idle for a long time.
type RateLimiter[K comparable] struct {
	interval time.Duration
	burst    int

	mu sync.Mutex // guards the maps
	// current and previous hold the time at which each key's bucket will be full. An entry in current takes precedence.
	current, previous map[K]time.Time
}

// New returns a RateLimiter that limits each key separately. It allows an initial burst of the given size, and then one
// event per interval.
func New[K comparable](interval time.Duration, burst int) *RateLimiter[K] {
	return &RateLimiter[K]{interval: interval, burst: burst, current: map[K]time.Time{}}
}

// Take consumes one token for the given key and returns 0. If no token is available, it returns how long to wait for
// one.
func (r *RateLimiter[K]) Take(key K) (wait time.Duration) {
	r.mu.Lock()
	defer r.mu.Unlock()
	fullAt := r.bucketFullAt(key)
	wait = r.timeUntilNextToken(fullAt)
	if wait == 0 {
		fullAt = fullAt.Add(r.interval)
	}
	r.setBucketFullAt(key, fullAt) // also for a rejected request, so that a busy key is not forgotten
	return wait
}

// Delay returns the time until key has a token. It neither blocks nor consumes a token.
func (r *RateLimiter[K]) Delay(key K) time.Duration {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.timeUntilNextToken(r.bucketFullAt(key))
}

// Available returns the number of tokens that key has now. The result is negative if ForceTake has overdrawn the
// bucket.
func (r *RateLimiter[K]) Available(key K) int {
	r.mu.Lock()
	defer r.mu.Unlock()
	untilFull := time.Until(r.bucketFullAt(key))
	missingTokens := int((untilFull + r.interval - 1) / r.interval) // rounded up
	return r.burst - missingTokens
}

// ForceTake takes tokens from the given key's bucket, even if the bucket does not have enough.
func (r *RateLimiter[K]) ForceTake(key K, tokens int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	refillTime := time.Duration(tokens) * r.interval
	r.setBucketFullAt(key, r.bucketFullAt(key).Add(refillTime))
}

// bucketFullAt returns the time at which key's token bucket will be full, or the current time if it is full already.
// r.mu must be held.
func (r *RateLimiter[K]) bucketFullAt(key K) time.Time {
	fullAt, found := r.current[key]
	if !found {
		fullAt = r.previous[key]
	}
	if now := time.Now(); fullAt.Before(now) {
		return now
	}
	return fullAt
}

// timeUntilNextToken returns how long to wait for a token, given the time at which the bucket will be full. r.mu must
// be held.
func (r *RateLimiter[K]) timeUntilNextToken(fullAt time.Time) time.Duration {
	// The bucket has its first token when only burst-1 tokens are still missing.
	timeForOtherTokens := time.Duration(r.burst-1) * r.interval
	return max(0, time.Until(fullAt)-timeForOtherTokens)
}

// setBucketFullAt records when key's token bucket will be full. r.mu must be held.
func (r *RateLimiter[K]) setBucketFullAt(key K, fullAt time.Time) {
	// If there is no room for the key, start a new generation. That forgets the keys that are only in r.previous.
	_, found := r.current[key]
	if !found && len(r.current) >= maxKeysPerGeneration {
		r.previous = r.current
		r.current = make(map[K]time.Time, maxKeysPerGeneration)
	}
	r.current[key] = fullAt
}
