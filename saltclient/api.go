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

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/sys/cache"
)

// salt-api is Salt's HTTP interface to a master. Each request names a function and a "client", which says where the
// function runs:
//   - "local_async" publishes a job to minions, and returns without waiting for their results.
//   - "runner" and "wheel" run a function on the master itself. Wheel functions manage the minions' keys.
//
// The minions' results are read later from the job cache, where the master stores them.

// defaultAPITimeout is the default timeout of a salt-api request. Salt's own timeouts are several minutes long.
const defaultAPITimeout = 10 * time.Second

// maxConcurrentRunners limits the concurrent calls of Salt runners (functions that run on the master) through one
// endpoint. Each runner is a separate process that uses half a second of CPU. Running more of them only slows them all
// down, until concurrent publishes fail with HTTP 500.
const maxConcurrentRunners = 4

// maxConcurrentPingPolls limits how many Salt runner calls may poll for ping replies at once. Without the limit,
// polling for offline machines could leave no runner calls for launching jobs.
const maxConcurrentPingPolls = maxConcurrentRunners / 2

// APIOptions holds the address and credentials of a salt-api endpoint. URL, EAuth, User and Password are required.
type APIOptions struct {
	URL string // for example "https://10.0.0.5:8000"
	// EAuth is the external_auth backend in Salt's configuration, such as "sharedsecret", "pam", "ldap" or "file".
	EAuth string
	User  string
	// Password returns the password. It is called at each login. The password never appears in errors or logs.
	Password func() (string, error)
	CAFile   string // PEM file with the CAs to trust; empty means the system's CAs
	Insecure bool   // skip verification of the endpoint's certificate
	// Timeout is the timeout of one request. The default is 10 seconds.
	Timeout time.Duration
	// Dial opens connections. If it is nil, the default dialer is used.
	Dial func(ctx context.Context, network, address string) (net.Conn, error)
}

// API is a Master that is reached through salt-api, Salt's HTTP interface (rest_cherrypy). It keeps one login session,
// which is valid only for this endpoint and is lost when salt-api restarts.
//
// API starts no goroutine that outlives a call.
type API struct {
	opts          APIOptions
	session       loginSession
	runnerSlots   chan struct{} // semaphore of size maxConcurrentRunners
	pingPollSlots chan struct{} // semaphore of size maxConcurrentPingPolls

	mu        sync.Mutex        // guards the fields below
	client    *http.Client      // nil until first use
	caVersion cache.FileVersion // of the CA file that client uses
	info      masterInfo
	// keysListedAt is when KeyFingerprints last listed the accepted keys. If Salt denies the listing, it is set to a
	// future time to delay the next attempt.
	keysListedAt time.Time
}

// NewAPI returns a client for a salt-api endpoint. The client does not connect or read the CA file until it is first
// used. If the file can't be read, the client tries again on the next use.
func NewAPI(opts APIOptions) *API {
	opts.URL = strings.TrimSuffix(opts.URL, "/")
	opts.Timeout = cmp.Or(opts.Timeout, defaultAPITimeout)
	return &API{
		opts:          opts,
		session:       loginSession{lock: make(chan struct{}, 1)},
		runnerSlots:   make(chan struct{}, maxConcurrentRunners),
		pingPollSlots: make(chan struct{}, maxConcurrentPingPolls),
	}
}

// Name returns the endpoint's URL.
func (a *API) Name() string { return a.opts.URL }

// Close closes idle HTTP connections.
func (a *API) Close() {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.client != nil {
		a.client.CloseIdleConnections()
	}
}

// Publish implements Master. It sends the Salt job p to its minions through salt-api, with p.ID as the job ID.
func (a *API) Publish(ctx context.Context, p *Publication) ([]string, error) {
	if err := p.Target.validateForAPI(); err != nil {
		return nil, err
	}

	resp, err := a.publish(ctx, p, p.ID.String())
	isAmbiguous := len(resp.Minions) == 0 && (err == nil || hasHTTPStatus(err, http.StatusInternalServerError))
	if !isAmbiguous {
		return resp.Minions, err
	}

	// An empty response means that no minion matches, or that the master is overloaded. HTTP 500 means an unknown
	// nodegroup, or a general failure. Resolve the target to find the cause.
	matched, resolveErr := a.Resolve(ctx, p.Target)
	switch {
	case errors.Is(resolveErr, ErrInvalidExpression):
		return nil, resolveErr
	case err != nil: // HTTP 500, and the target is not the cause
		return nil, err
	case resolveErr != nil:
		// Don't wrap resolveErr: its class could suggest that nothing was published.
		return nil, fmt.Errorf("%w: salt-api returned no minions, and the target could not be checked: %s",
			ErrOutcomeUnknown, resolveErr.Error())
	case len(matched.Minions) == 0: // the empty response was right
		return nil, nil
	default:
		return nil, fmt.Errorf(
			"%w: salt-api returned no minions although the target matches some; it may be overloaded",
			ErrOutcomeUnknown)
	}
}

// publishResponse is salt-api's response to a publish: the job ID, and the minions that are expected to run the job.
type publishResponse struct {
	JID     string   `json:"jid"`
	Minions []string `json:"minions"`
}

// letSaltChooseJobID is the job ID to pass to API.publish if Salt should generate one.
const letSaltChooseJobID = ""

// publish sends one Salt job to salt-api, with jid as its job ID. It does not wait for the minions to run the job.
func (a *API) publish(ctx context.Context, p *Publication, jid string) (publishResponse, error) {
	if terms, ok := p.Kwargs["tgt"].([]string); ok && p.Function == matchFunction { // the user lacks that permission
		command := "echo {{ " + jinjaMatchCondition(terms) + " }}"
		kwargs := map[string]any{"cmd": command, "template": "jinja", "python_shell": true}
		p = &Publication{Target: p.Target, Function: "cmd.run_all", Kwargs: kwargs}
	}
	fields := addTargetFields(p.Target, map[string]any{"client": "local_async", "fun": p.Function})
	if len(p.Kwargs) > 0 {
		// Don't use "arg": Salt would parse a string such as X=5 in it as a keyword argument.
		fields["kwarg"] = p.Kwargs
	}
	if jid != letSaltChooseJobID {
		fields["jid"] = jid
	}

	var resp publishResponse
	err := a.call(ctx, &apiRequest{
		fields:            fields,
		result:            &resp,
		unknownOutcomeErr: ErrOutcomeUnknown,
		startDeadline:     p.Deadline,
		timeout:           p.Target.apiTimeout(),
	})
	return resp, err
}

// Returns implements Master. It reads the minions' results of a Salt job from the master's job cache. It ignores the
// output limit, because salt-api can't truncate results.
func (a *API) Returns(ctx context.Context, id model.LaunchID, minions []string, _ int) ([]Return, error) {
	all, err := a.fetchJobReturns(ctx, id.String())
	wanted := sortUnique(slices.Clone(minions))
	unwanted := func(r Return) bool {
		_, found := slices.BinarySearch(wanted, r.Minion)
		return !found
	}
	return slices.DeleteFunc(all, unwanted), err
}

// fetchJobReturns returns all results of a Salt job from the master's job cache, sorted by minion.
func (a *API) fetchJobReturns(ctx context.Context, jid string) ([]Return, error) {
	var resp struct{ Result map[string]json.RawMessage }
	fields := addSaltRunnerFields("jobs.list_job", map[string]any{"jid": jid})
	// A read is safe to repeat, so an unknown outcome is reported as ErrUnreachable.
	if err := a.call(ctx, &apiRequest{fields: fields, result: &resp, unknownOutcomeErr: ErrUnreachable}); err != nil {
		return nil, err
	}

	out := make([]Return, 0, len(resp.Result))
	for _, minion := range slices.Sorted(maps.Keys(resp.Result)) {
		out = append(out, decodeJobResult(minion, resp.Result[minion]))
	}
	return out, nil
}

// decodeJobResult decodes one minion's entry in a job cache record. If the entry is not an object with a "return"
// field, the whole entry is treated as the return value.
func decodeJobResult(minion string, raw json.RawMessage) Return {
	var r rawMinionReturn
	if err := json.Unmarshal(raw, &r); err != nil || r.Return == nil {
		r = rawMinionReturn{Return: raw}
	}
	r.Minion = minion
	return r.decode()
}
