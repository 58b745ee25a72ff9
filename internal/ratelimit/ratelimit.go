// Package ratelimit holds whoever asks to a pace: a burst, and then one thing each interval.
package ratelimit

import (
	"sync"
	"time"
)

// maxKnown bounds how many are remembered, twice.
const maxKnown = 4096

// RateLimiter is a token bucket for everyone, of which only the instant is kept at which it would be full again. Who is idle for long is
// forgotten when there are many.
type RateLimiter[K comparable] struct {
	every time.Duration
	burst int

	mu         sync.Mutex // guards the maps
	young, old map[K]time.Time
}

// New gives one that allows everyone so many things at once, and then one each interval.
func New[K comparable](every time.Duration, burst int) *RateLimiter[K] {
	return &RateLimiter[K]{every: every, burst: burst, young: map[K]time.Time{}}
}

// Take lets one thing pass, or says how long to wait for it.
func (p *RateLimiter[K]) Take(who K) (wait time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	full := p.full(who)
	wait = p.wait(full)
	if wait == 0 {
		full = full.Add(p.every)
	}
	p.note(who, full) // who goes on asking is not forgotten for it
	return wait
}

// Wait says how long the next thing would have to wait.
func (p *RateLimiter[K]) Wait(who K) time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.wait(p.full(who))
}

// Room says how many things may pass now.
func (p *RateLimiter[K]) Room(who K) int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.burst - int((time.Until(p.full(who))+p.every-1)/p.every)
}

// Spend notes that so many things have passed.
func (p *RateLimiter[K]) Spend(who K, things int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.note(who, p.full(who).Add(time.Duration(things)*p.every))
}

// full gives the instant at which the bucket is full, now at the earliest. p.mu must be held, as for what follows.
func (p *RateLimiter[K]) full(who K) time.Time {
	at, known := p.young[who]
	if !known {
		at = p.old[who]
	}
	if now := time.Now(); at.Before(now) {
		return now
	}
	return at
}

func (p *RateLimiter[K]) wait(full time.Time) time.Duration {
	return max(0, time.Until(full)-time.Duration(p.burst-1)*p.every)
}

// note remembers; when there are too many, those that were not seen since the last time are forgotten.
func (p *RateLimiter[K]) note(who K, full time.Time) {
	if _, known := p.young[who]; !known && len(p.young) >= maxKnown {
		p.young, p.old = make(map[K]time.Time, maxKnown), p.young
	}
	p.young[who] = full
}
