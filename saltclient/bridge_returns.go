package saltclient

import (
	"encoding/json"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/syscollective/saltpeter/internal/model"
)

// A "return" is Salt's term for a minion's result of a job. bridge.py forwards returns from the master's event bus, and
// a returnCache keeps them until callers ask for them.
//
// A return that was missed or evicted must be looked up in the master's own store of results, its job cache. Such
// lookups can be slow, so the returnCache also limits how often they happen for each job.

const (
	// maxCachedJobs limits the number of Salt jobs whose results a returnCache holds.
	maxCachedJobs = 4096
	// maxCachedReturnBytes limits the total size of the results in a returnCache.
	maxCachedReturnBytes = 64 << 20
	// minLookupInterval is the shortest time between two lookups of one Salt job in the master's job cache.
	minLookupInterval = 5 * time.Second
	// maxLookupInterval caps the delay before a Salt job may be looked up again in the master's job cache. The delay
	// grows when lookups are slow.
	maxLookupInterval = 20 * time.Second
	// lookupDelayFactor makes lookups in Salt's job cache less frequent when they are slow. The next lookup is
	// postponed by the duration of the last one, multiplied by this factor.
	lookupDelayFactor = 20
)

// rawMinionReturn is a minion's result of a job (a "return" in Salt's terms), in Salt's JSON format.
type rawMinionReturn struct {
	Minion  string          `json:"minion"`
	Return  json.RawMessage `json:"return"`
	Code    *int            `json:"retcode"`
	Success *bool           `json:"success"`
	LeftOut int             `json:"left_out"` // bytes truncated by bridge.py
}

// decode converts a minion's result from Salt's JSON format to a Return.
func (r rawMinionReturn) decode() Return {
	succeeded := r.Success == nil || *r.Success // a missing flag counts as success
	out := Return{Minion: r.Minion, Success: succeeded, OmittedBytes: r.LeftOut}
	if r.Code != nil {
		out.Code = *r.Code
	}

	// A string is Salt's error message (Refused) if the job failed, and the function's output otherwise.
	if text, isString := decodeJSONString(r.Return); isString {
		if out.Code != 0 || !out.Success {
			out.SaltError = text
		} else {
			out.Stdout = text
		}
		return out
	}

	// cmd.run_all returns an object with the command's output and exit code.
	var command struct {
		Code   *int `json:"retcode"`
		Stdout *string
		Stderr string
	}
	if err := json.Unmarshal(r.Return, &command); err == nil && command.Stdout != nil {
		out.Stdout = *command.Stdout
		out.Stderr = command.Stderr
		if command.Code != nil {
			// If the minion killed the command at its timeout, the job has code 0 although the command failed.
			jobHasCodeZero := r.Code != nil && *r.Code == 0
			out.TimedOut = jobHasCodeZero && *command.Code != 0
			out.Code = *command.Code
		}
		return out
	}

	// Any other value is kept as JSON text.
	if string(r.Return) != "null" {
		out.Stdout = string(r.Return)
	}
	return out
}

// returnCache is a bounded cache of minions' job results, indexed by job ID.
type returnCache struct {
	maxBytes int

	mu        sync.Mutex // guards the fields below
	jobs      map[string]*jobReturns
	order     []string                       // keys of jobs, oldest first
	bytes     int                            // total size of the cached results
	listeners map[string]func(minion string) // callbacks of subscribers, by job ID
}

// jobReturns holds the cached results of one Salt job.
type jobReturns struct {
	minions    map[string]Return
	nextLookup time.Time // earliest time of the next job cache lookup
}

func newReturnCache() *returnCache {
	return &returnCache{
		maxBytes:  maxCachedReturnBytes,
		jobs:      make(map[string]*jobReturns),
		listeners: make(map[string]func(string)),
	}
}

// getOrAddJob returns the entry for jid, and creates it if necessary. c.mu must be held.
func (c *returnCache) getOrAddJob(jid string) *jobReturns {
	job := c.jobs[jid]
	if job == nil {
		job = &jobReturns{minions: make(map[string]Return)}
		c.jobs[jid] = job
		c.order = append(c.order, jid)
		c.evict()
	}
	return job
}

// evict drops results, oldest job first, until the cache is within its limits. c.mu must be held.
func (c *returnCache) evict() {
	// Drop whole jobs, but keep the newest one.
	for len(c.order) > 1 && (len(c.order) > maxCachedJobs || c.bytes > c.maxBytes) {
		oldestID := c.order[0]
		for _, ret := range c.jobs[oldestID].minions {
			c.bytes -= ret.totalSize()
		}
		delete(c.jobs, oldestID)
		c.order = slices.Delete(c.order, 0, 1)
	}

	// If the newest job alone is too large, drop some of its results.
	newest := c.jobs[c.order[len(c.order)-1]]
	for minion, ret := range newest.minions {
		if c.bytes <= c.maxBytes {
			return
		}
		c.bytes -= ret.totalSize()
		delete(newest.minions, minion)
	}
}

// addReturn caches a minion's result of a job. If a caller has subscribed to the job, addReturn notifies that caller
// instead and caches nothing.
func (c *returnCache) addReturn(jid string, raw rawMinionReturn) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if listener := c.listeners[jid]; listener != nil {
		listener(raw.Minion)
		return
	}

	// Keep only the first result from each minion. Minions resend results that were not acknowledged.
	job := c.getOrAddJob(jid)
	if _, ok := job.minions[raw.Minion]; ok {
		return
	}
	ret := raw.decode()
	job.minions[raw.Minion] = ret
	c.bytes += ret.totalSize()
	c.evict()
}

// takeMinionsDueForLookup returns the minions that have no cached result for the given Salt job. The caller must then
// request their results from the Salt master. These requests are rate-limited per job, so the method returns nil if the
// last one was too recent.
func (c *returnCache) takeMinionsDueForLookup(jid string, minions []string, now time.Time) (missing []string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	job := c.getOrAddJob(jid)
	if now.Before(job.nextLookup) {
		return nil
	}

	for _, minion := range minions {
		if _, ok := job.minions[minion]; !ok {
			missing = append(missing, minion)
		}
	}
	if len(missing) > 0 {
		job.nextLookup = now.Add(minLookupInterval)
	}
	return missing
}

// allowImmediateLookup lets the next lookup of a Salt job in the master's job cache happen without the usual delay.
// Call it after a lookup has failed.
func (c *returnCache) allowImmediateLookup(jid string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.getOrAddJob(jid).nextLookup = time.Time{}
}

// recordJobCacheLookupSuccess records how long a lookup in the master's job cache took. A slow lookup postpones the
// next lookup of that job.
func (c *returnCache) recordJobCacheLookupSuccess(jid string, elapsed time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	job := c.getOrAddJob(jid)

	// takeMinionsDueForLookup has already added minLookupInterval.
	extraDelay := min(lookupDelayFactor*elapsed, maxLookupInterval-minLookupInterval)
	job.nextLookup = job.nextLookup.Add(extraDelay)
}

// totalSize returns the combined length of r's output and minion ID, in bytes.
func (r *Return) totalSize() int { return r.outputSize() + len(r.Minion) }

// returnsForMinions returns the cached results of the Salt job jid for the given minions, sorted by minion ID.
func (c *returnCache) returnsForMinions(jid string, minions []string) []Return {
	c.mu.Lock()
	defer c.mu.Unlock()
	job := c.getOrAddJob(jid)
	var out []Return
	for _, minion := range sortUnique(slices.Clone(minions)) {
		if ret, ok := job.minions[minion]; ok {
			out = append(out, ret)
		}
	}
	return out
}

// newPingID returns a Salt job ID for a ping. Some job caches accept only plain timestamps. It is a random one from two
// to three hours ago, so that no launch or query is about to use it.
func newPingID() string {
	return model.LaunchIDAt(time.Now().Add(-2*time.Hour - rand.N(time.Hour))).String()
}

// subscribe watches for results of the Salt job jid. When one of the given minions returns its first result, the
// minion's ID is sent on the returned channel. Call the returned function to unsubscribe. Until then, the job's results
// are not cached.
func (c *returnCache) subscribe(jid string, minions map[string]bool) (<-chan string, func()) {
	replies := make(chan string, len(minions))
	seen := make(map[string]bool, len(minions))
	c.mu.Lock()
	defer c.mu.Unlock()
	c.listeners[jid] = func(minion string) {
		if minions[minion] && !seen[minion] {
			seen[minion] = true
			replies <- minion
		}
	}
	return replies, func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		delete(c.listeners, jid)
	}
}
