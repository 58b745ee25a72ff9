package saltclient

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/internal/sleep"
)

// apiCallLimit is how long an endpoint is waited for where the caller sets no deadline. Salt's own limits are minutes.
const apiCallLimit = 10 * time.Second

// runnersAtOnce is how many runners an endpoint is given at a time. Each is a process of its own, of half a second of a core: more of
// them only take longer together, until publishes beside them end with an error 500.
const runnersAtOnce = 4

// pingLooksAtOnce is how many of them look for who has answered a ping: machines that are down are looked for again and again, and launches
// need runners, too.
const pingLooksAtOnce = runnersAtOnce / 2

// APIOptions say where an endpoint is and who we are there. URL, EAuth, User and Password are required.
type APIOptions struct {
	URL   string // "https://10.0.0.5:8000"
	EAuth string // of external_auth in Salt's configuration: "sharedsecret", "pam", "ldap", "file", ...
	User  string
	// Password gives the password. It is asked for at each login; what it gives is in no error and no log.
	Password func() (string, error)
	CAFile   string // PEM; the certificates that vouch for the endpoint's; empty = the system's
	Insecure bool   // take any certificate
	// Limit bounds one request; 0 = 10 s.
	Limit time.Duration
	// Dial makes connections; nil = the system's.
	Dial func(ctx context.Context, network, address string) (net.Conn, error)
}

// API is a Master reached through salt-api (rest_cherrypy). It keeps one session: salt-api forgets them when it is
// restarted, and has its own for each endpoint.
//
// It starts no goroutine that outlives a call.
type API struct {
	o       APIOptions
	session session
	runners chan struct{} // of runnersAtOnce
	looks   chan struct{} // of pingLooksAtOnce

	mu     sync.Mutex   // guards the following
	client *http.Client // nil before the first use
	master masterFacts
	listed time.Time // when it was asked whose keys the master has accepted; later than now where that is denied
}

// NewAPI makes the connection to an endpoint. It connects at its first use; files are read then, and again where that failed.
func NewAPI(o APIOptions) *API {
	o.URL = strings.TrimSuffix(o.URL, "/")
	o.Limit = cmp.Or(o.Limit, apiCallLimit)
	return &API{o: o, session: session{turn: make(chan struct{}, 1)}, runners: make(chan struct{}, runnersAtOnce), looks: make(chan struct{}, pingLooksAtOnce)}
}

// Name gives the endpoint's address.
func (a *API) Name() string { return a.o.URL }

// Close gives up the connections that nobody uses.
func (a *API) Close() {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.client != nil {
		a.client.CloseIdleConnections()
	}
}

// Publish publishes by local_async under our id. An empty answer is believed only where the master does not know any of
// the target: an overloaded one gives it, too. A general failure is what an unknown nodegroup gets, too.
func (a *API) Publish(ctx context.Context, p *Publication) ([]string, error) {
	if err := p.Target.evaluable(); err != nil {
		return nil, err
	}
	got, err := a.publish(ctx, p, p.ID.String())
	if len(got.Minions) > 0 || err != nil && !isStatus(err, http.StatusInternalServerError) {
		return got.Minions, err
	}
	m, wrong := a.Resolve(ctx, p.Target)
	switch {
	case errors.Is(wrong, ErrExpression):
		return nil, wrong
	case err != nil:
		return nil, err
	case wrong == nil && len(m.Minions) == 0:
		return nil, nil
	default:
		return nil, fmt.Errorf("%w: salt-api named no minion for a target that has some, as it does when it is overloaded", ErrOutcomeUnknown)
	}
}

// published is the answer to local_async.
type published struct {
	JID     string   `json:"jid"`
	Minions []string `json:"minions"`
}

// publish sends one job; without a jid Salt chooses one.
func (a *API) publish(ctx context.Context, p *Publication, jid string) (published, error) {
	low := target(p.Target, map[string]any{"client": "local_async", "fun": p.Function})
	if len(p.Kwargs) > 0 {
		low["kwarg"] = p.Kwargs // never arg: a text such as X=5 in it would be taken for a keyword
	}
	if jid != "" {
		low["jid"] = jid
	}
	var got published
	err := a.call(ctx, &lowstate{fields: low, into: &got, lost: ErrOutcomeUnknown, until: p.Deadline, limit: p.Target.patience()})
	return got, err
}

func target(e Expression, low map[string]any) map[string]any {
	low["tgt_type"] = e.Type
	if e.Type == "list" || len(e.Text) > 1 {
		low["tgt"] = e.Text
	} else {
		low["tgt"] = e.Text[0]
	}
	return low
}

// pingPause is between two looks at who has answered a ping: at first, and at last.
const (
	pingPauseFirst = 300 * time.Millisecond
	pingPauseLast  = 2 * time.Second
)

// Ping publishes test.ping and looks into the master's job cache for who has returned. The event stream would be faster,
// but brings everything that happens on the master.
func (a *API) Ping(ctx context.Context, q Ping, answered func(minion string)) error {
	wanted, left := setOf(q.Minions), make(map[string]bool, len(q.Minions))
	jid := "" // Salt's own for the first, and the same for the others
	for _, target := range q.targets() {
		p, err := a.publish(ctx, &Publication{Target: target, Function: "test.ping"}, jid)
		if err != nil {
			return err
		}
		if len(p.Minions) == 0 {
			if m, err := a.Resolve(ctx, target); err != nil || len(m.Minions) > 0 {
				return fmt.Errorf("%w: salt-api named no minion for a ping", ErrOutcomeUnknown)
			}
			continue
		}
		jid = p.JID
		for _, m := range p.Minions {
			if wanted[m] {
				left[m] = true
			}
		}
	}
	return a.awaitPing(ctx, jid, left, answered)
}

// awaitPing looks until nobody is left. It is an error if no look succeeded.
func (a *API) awaitPing(ctx context.Context, jid string, left map[string]bool, answered func(string)) error {
	failed, looked := fmt.Errorf("%w: no time left to check which minions answered", ErrUnreachable), len(left) == 0
	for wait := pingPauseFirst; len(left) > 0 && sleep.For(ctx, wait); wait = min(2*wait, pingPauseLast) {
		got, err := a.lookForPing(ctx, jid)
		if err != nil {
			failed = err
			continue
		}
		looked = true
		for _, r := range got {
			if left[r.Minion] {
				delete(left, r.Minion)
				answered(r.Minion)
			}
		}
	}
	switch {
	case errors.Is(ctx.Err(), context.Canceled):
		return ctx.Err()
	case looked:
		return nil
	default:
		return failed
	}
}

func (a *API) lookForPing(ctx context.Context, jid string) ([]Return, error) {
	if err := take(ctx, a.looks); err != nil {
		return nil, fmt.Errorf("%w: %w", ErrUnreachable, err)
	}
	defer func() { <-a.looks }()
	return a.lookup(ctx, jid)
}

// Returns gives what the master's job cache has of a publication. All of it travels: salt-api can't cut it.
func (a *API) Returns(ctx context.Context, id saltpeter.LaunchID, minions []string, _ int) ([]Return, error) {
	all, err := a.lookup(ctx, id.String())
	wanted := sorted(slices.Clone(minions))
	return slices.DeleteFunc(all, func(r Return) bool { _, found := slices.BinarySearch(wanted, r.Minion); return !found }), err
}

func (a *API) lookup(ctx context.Context, jid string) ([]Return, error) {
	var got struct{ Result map[string]json.RawMessage }
	err := a.call(ctx, &lowstate{fields: runner("jobs.list_job", map[string]any{"jid": jid}), into: &got, lost: ErrUnreachable})
	if err != nil {
		return nil, err
	}
	out := make([]Return, 0, len(got.Result))
	for _, minion := range slices.Sorted(maps.Keys(got.Result)) {
		out = append(out, decodeResult(minion, got.Result[minion]))
	}
	return out, nil
}

// decodeResult takes one minion's entry of a job. What is no object with a return is the return itself.
func decodeResult(minion string, raw json.RawMessage) Return {
	var r minionReturn
	if json.Unmarshal(raw, &r) != nil || r.Return == nil {
		r = minionReturn{Return: raw}
	}
	r.Minion = minion
	return r.decode()
}

func runner(fun string, fields map[string]any) map[string]any {
	fields["client"], fields["fun"] = "runner", fun
	return fields
}

// wheel calls a function of the master itself, for at most limit. What fails in it is told as text in the place of the answer.
func (a *API) wheel(ctx context.Context, fun string, fields map[string]any, limit time.Duration, into any) error {
	fields["client"], fields["fun"] = "wheel", fun
	var got struct {
		Data struct{ Return json.RawMessage }
	}
	if err := a.call(ctx, &lowstate{fields: fields, into: &got, lost: ErrUnreachable, limit: limit}); err != nil {
		return err
	}
	return decodeAnswer(got.Data.Return, into, ErrUnreachable)
}
