package waiting

import (
	"cmp"
	"context"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/syscollective/saltpeter"
)

const (
	// firstWords is how long the first launches of a leadership wait for the nodes' words.
	firstWords = 300 * time.Millisecond
	// handLimit bounds the handing over to one node. Who is silent for longer is judged by the asks that come.
	handLimit = time.Second
)

// LeaderRegistry says, while this node leads, at which node a machine's wrapper waits. All exported fields are required.
type LeaderRegistry struct {
	Ask    func(ctx context.Context, heard func(Update))                        // all nodes, who waits there; each as it answers
	HandAt func(ctx context.Context, node string, h Dispatch) ([]uint32, error) // to wrappers at a node; see Desk.Hand
	Came   func(machines []string)                                              // told on which machines wrappers begin to wait
	Stay   func() bool                                                          // wrappers are to stay though nothing is launched
	Log    *slog.Logger

	mu    sync.Mutex    // guards what follows
	ready chan struct{} // closed when all nodes were asked
	began time.Time
	nodes map[string]*book // nil while this node doesn't lead
	posts map[key][]post   // the one that takes launches first
	came  uint64
}

// key is a machine, and whose launches its wrapper takes.
type key struct{ machine, place string }

// post is where one waits.
type post struct {
	node  string
	id    uint64
	boot  string
	since time.Duration
	came  uint64 // by the order in which the leader heard of it
}

// book is what is known of one node.
type book struct {
	life, number uint64
	keys         map[uint64]key
}

// Lead asks all nodes, and keeps what they say until ctx ends.
func (r *LeaderRegistry) Lead(ctx context.Context) error {
	ready := make(chan struct{})
	r.mu.Lock()
	r.began = time.Now()
	r.ready, r.nodes, r.posts = ready, make(map[string]*book), make(map[key][]post)
	r.mu.Unlock()
	go func() {
		defer close(ready)
		r.Ask(ctx, func(w Update) { r.take(&w) })
	}()
	defer func() { <-ready }()
	<-ctx.Done()
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.ready == ready {
		r.nodes, r.posts = nil, nil
	}
	return nil
}

// Hear takes a node's word.
func (r *LeaderRegistry) Hear(_ context.Context, w Update) (UpdateResponse, error) {
	return UpdateResponse{Again: !r.take(&w), Stay: r.Stay()}, nil
}

// take reports whether it was enough to know all that wait there.
func (r *LeaderRegistry) take(w *Update) bool {
	came, ok := r.enter(w)
	if len(came) > 0 {
		r.Came(came)
	}
	return ok
}

func (r *LeaderRegistry) enter(w *Update) (came []string, ok bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.nodes == nil {
		return nil, false
	}
	b := r.nodes[w.Node]
	switch {
	case w.All && b != nil && b.life == w.Life && b.number > w.To: // older than what is known
		return nil, true
	case w.All && b != nil && b.life == w.Life:
		for id := range b.keys {
			_, there := slices.BinarySearchFunc(w.Came, id, func(c StandbyWrapper, id uint64) int { return cmp.Compare(c.ID, id) })
			if !there {
				r.remove(w.Node, b, id)
			}
		}
	case w.All:
		r.forget(w.Node)
		b = &book{life: w.Life, keys: make(map[uint64]key)}
		r.nodes[w.Node] = b
	case b == nil || b.life != w.Life || w.From > b.number:
		return nil, false
	case w.To < b.number:
		return nil, true
	}
	b.number = w.To
	for _, id := range w.Gone {
		r.remove(w.Node, b, id)
	}
	for i := range w.Came {
		id, s := w.Came[i].ID, &w.Came[i].Sight
		if _, known := b.keys[id]; known {
			continue
		}
		k := key{s.Machine, s.Place}
		r.came++
		b.keys[id] = k
		posts := append(slices.Clone(r.posts[k]), post{node: w.Node, id: id, boot: s.BootID, since: s.Since, came: r.came})
		slices.SortFunc(posts, younger)
		r.posts[k] = posts
		came = append(came, s.Machine)
	}
	return came, true
}

// forget drops a node. It needs the lock.
func (r *LeaderRegistry) forget(node string) {
	b := r.nodes[node]
	if b == nil {
		return
	}
	for id := range b.keys {
		r.remove(node, b, id)
	}
	delete(r.nodes, node)
}

// remove needs the lock.
func (r *LeaderRegistry) remove(node string, b *book, id uint64) {
	k, known := b.keys[id]
	if !known {
		return
	}
	delete(b.keys, id)
	posts := slices.DeleteFunc(slices.Clone(r.posts[k]), func(p post) bool { return p.node == node && p.id == id })
	if len(posts) == 0 {
		delete(r.posts, k)
	} else {
		r.posts[k] = posts
	}
}

// Waits implements scheduler.Waiters.
func (r *LeaderRegistry) Waits(machine, place string) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return len(r.posts[key{machine, place}]) > 0
}

// takers gives who takes a machine's launches: the youngest, and where two hosts use one id, which is to be seen, that of each.
func takers(posts []post) []post {
	if len(posts) < 2 {
		return posts
	}
	var list []post
	for _, p := range posts {
		if !slices.ContainsFunc(list, func(o post) bool { return o.boot == p.boot }) {
			list = append(list, p)
		}
	}
	return list
}

// Hand implements scheduler.Waiters.
func (r *LeaderRegistry) Hand(ctx context.Context, place string, launch *saltpeter.Launch, run saltpeter.LaunchedRun) (left []uint32) {
	nodes, left := r.address(place, launch, run)
	if len(left) > 0 && r.awaitWords(ctx) {
		nodes, left = r.address(place, launch, run)
	}
	missed := make(chan []uint32, len(nodes))
	for node, h := range nodes {
		go func() { missed <- r.handTo(ctx, node, h) }()
	}
	for range nodes {
		left = append(left, <-missed...)
	}
	slices.Sort(left)
	return slices.Compact(left)
}

// awaitWords waits until the nodes have said who waits there, at the beginning of a leadership, and reports whether it had to.
func (r *LeaderRegistry) awaitWords(ctx context.Context) bool {
	r.mu.Lock()
	ready, left := r.ready, time.Until(r.began.Add(firstWords))
	r.mu.Unlock()
	if ready == nil || left <= 0 {
		return false
	}
	select {
	case <-ready:
	case <-time.After(left):
	case <-ctx.Done():
	}
	return true
}

// address parts a launch by the nodes where its machines' wrappers wait; left are the targets that have none.
func (r *LeaderRegistry) address(place string, launch *saltpeter.Launch, run saltpeter.LaunchedRun) (nodes map[string]*Dispatch, left []uint32) {
	r.mu.Lock()
	defer r.mu.Unlock()
	nodes = make(map[string]*Dispatch)
	for i, machine := range launch.Machines {
		posts := takers(r.posts[key{machine, place}])
		if len(posts) == 0 {
			left = append(left, launch.Targets[i])
		}
		for _, p := range posts {
			h := nodes[p.node]
			if h == nil {
				h = &Dispatch{Launch: launch.ID, Run: run}
				nodes[p.node] = h
			}
			h.IDs, h.Targets = append(h.IDs, p.id), append(h.Targets, launch.Targets[i])
		}
	}
	return nodes, left
}

// handTo gives the targets that certainly nobody was handed. A node that doesn't answer is forgotten until it speaks again.
func (r *LeaderRegistry) handTo(ctx context.Context, node string, h *Dispatch) []uint32 {
	limit, cancel := context.WithTimeout(ctx, handLimit)
	defer cancel()
	missed, err := r.HandAt(limit, node, *h)
	if err == nil {
		return missed
	}
	r.Log.Debug("launch was not handed over", "node", node, "err", err)
	r.mu.Lock()
	defer r.mu.Unlock()
	r.forget(node)
	return nil // it may have got there
}
