// Package dnscache finds hosts by their names and remembers where they were, so that a name server that is away or slow holds nothing up
// that worked before.
package dnscache

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/syscollective/saltpeter/internal/fileutil"
)

const (
	// freshFor is how long an answer is used without another question.
	freshFor = 2 * time.Second
	// patience is how long a name server is waited for where an older answer is there.
	patience = 100 * time.Millisecond
	// stagger is the pause between the addresses of a host that are dialed.
	stagger = 250 * time.Millisecond
	// lookupLimit bounds one question, askAgain one about a host of which an older answer is there: a server that is back is not to wait for a
	// question that it never got.
	lookupLimit = 10 * time.Second
	askAgain    = 3 * time.Second
	// maxNames bounds what is remembered: the names of nodes are few.
	maxNames = 256
)

// Lookup asks for the addresses of a host.
type Lookup func(ctx context.Context, host string) ([]string, error)

// Cache is what this host knows of others' addresses. Its methods are safe for concurrent use.
type Cache struct {
	lookup Lookup
	file   string // empty = nothing outlives this process
	ctx    context.Context
	cancel context.CancelFunc
	asking sync.WaitGroup

	saving sync.Mutex // held while the file is written, so that the newest stays

	mu    sync.Mutex // guards hosts
	hosts map[string]*host
}

// host is a name with its newest answer.
type host struct {
	addrs []string
	at    time.Time     // of the answer; zero = from an earlier process
	err   error         // of the newest question
	done  chan struct{} // closed when the question that is on its way is answered; nil = none is
}

// Open gives what the file has of earlier times, which is nothing where it can't be read. A nil lookup is this host's resolver. Close ends
// what it started.
func Open(file string, lookup Lookup) *Cache {
	if lookup == nil {
		lookup = net.DefaultResolver.LookupHost
	}
	n := &Cache{lookup: lookup, file: file, hosts: map[string]*host{}}
	n.ctx, n.cancel = context.WithCancel(context.Background())
	var known map[string][]string
	if text, err := os.ReadFile(file); err == nil && json.Unmarshal(text, &known) == nil {
		for name, addrs := range known {
			n.hosts[name] = &host{addrs: addrs}
		}
	}
	return n
}

// Close ends the questions that are on their way.
func (n *Cache) Close() {
	n.cancel()
	n.asking.Wait()
}

// Addresses gives those of a host, in the order in which they are to be tried. An address is its own.
func (n *Cache) Addresses(ctx context.Context, name string) ([]string, error) {
	if net.ParseIP(name) != nil {
		return []string{name}, nil
	}
	addrs, asked := n.known(name)
	if asked == nil {
		return addrs, nil
	}
	var enough <-chan time.Time
	if len(addrs) > 0 {
		timer := time.NewTimer(patience)
		defer timer.Stop()
		enough = timer.C
	}
	select {
	case <-asked:
	case <-enough:
		return addrs, nil
	case <-ctx.Done():
		return nil, fmt.Errorf("look up %s: %w", name, ctx.Err())
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	if h := n.hosts[name]; h != nil && len(h.addrs) > 0 {
		return h.addrs, nil
	} else if h != nil && h.err != nil {
		return nil, h.err
	}
	return nil, fmt.Errorf("look up %s: no address", name)
}

// known gives what is known of a host, and unless that is fresh a channel that is closed when the question for more is answered.
func (n *Cache) known(name string) (addrs []string, asked <-chan struct{}) {
	n.mu.Lock()
	defer n.mu.Unlock()
	h := n.hosts[name]
	if h == nil {
		if len(n.hosts) >= maxNames {
			clear(n.hosts)
		}
		h = &host{}
		n.hosts[name] = h
	}
	switch {
	case !h.at.IsZero() && time.Since(h.at) < freshFor && len(h.addrs) > 0:
		return h.addrs, nil
	case h.done == nil:
		h.done = make(chan struct{})
		limit := lookupLimit
		if len(h.addrs) > 0 {
			limit = askAgain
		}
		n.asking.Go(func() { n.ask(name, h, limit) })
	}
	return h.addrs, h.done
}

// ask asks for one host and notes the answer.
func (n *Cache) ask(name string, h *host, limit time.Duration) {
	ctx, cancel := context.WithTimeout(n.ctx, limit)
	defer cancel()
	addrs, err := n.lookup(ctx, name)
	if n.note(h, addrs, err) {
		n.save()
	}
}

// note notes an answer, and says whether it is another than before. A failure leaves the older one as good as new for a while: who dials again
// and again is not to wait for a name server each time.
func (n *Cache) note(h *host, addrs []string, err error) (changed bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if err == nil && len(addrs) > 0 {
		changed = !slices.Equal(h.addrs, addrs)
		h.addrs = addrs
	}
	h.at, h.err = time.Now(), err
	close(h.done)
	h.done = nil
	return changed
}

// save writes down what is known, while others go on to ask. Without the file a node is slower after a restart at worst.
func (n *Cache) save() {
	if n.file == "" {
		return
	}
	n.saving.Lock()
	defer n.saving.Unlock()
	if text, err := json.Marshal(n.all()); err == nil {
		_ = fileutil.WriteAtomic(n.file, append(text, '\n'))
	}
}

// all gives the hosts whose addresses are known.
func (n *Cache) all() map[string][]string {
	n.mu.Lock()
	defer n.mu.Unlock()
	known := map[string][]string{}
	for name, h := range n.hosts {
		if len(h.addrs) > 0 {
			known[name] = h.addrs
		}
	}
	return known
}

// Dial connects to host:port. Another address of the host is tried beside one that has not answered for a while.
func (n *Cache) Dial(ctx context.Context, addr string) (net.Conn, error) {
	name, port, err := net.SplitHostPort(addr)
	if err != nil {
		return nil, err
	}
	addrs, err := n.Addresses(ctx, name)
	if err != nil {
		return nil, err
	}
	places := make([]string, len(addrs))
	for i, ip := range addrs {
		places[i] = net.JoinHostPort(ip, port)
	}
	return dialAny(ctx, places, new(net.Dialer).DialContext)
}

// dialAny gives the first connection that comes about, and closes the others.
func dialAny(ctx context.Context, addrs []string, dial func(ctx context.Context, network, addr string) (net.Conn, error)) (net.Conn, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	type result struct {
		conn net.Conn
		err  error
	}
	results := make(chan result, len(addrs))
	next := time.NewTimer(0)
	defer next.Stop()
	var errs []error
	for begun := 0; len(errs) < len(addrs); {
		select {
		case <-next.C:
			if begun == len(addrs) {
				continue
			}
			addr := addrs[begun]
			go func() {
				conn, err := dial(ctx, "tcp", addr)
				results <- result{conn, err}
			}()
			begun++
			next.Reset(stagger)
		case r := <-results:
			if r.err != nil {
				errs = append(errs, r.err)
				next.Reset(0)
				continue
			}
			go func() {
				for range begun - len(errs) - 1 {
					if late := <-results; late.err == nil {
						late.conn.Close()
					}
				}
			}()
			return r.conn, nil
		}
	}
	return nil, errors.Join(errs...)
}
