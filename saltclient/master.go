package saltclient

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/syscollective/saltpeter/internal/model"
)

// Master is a connection to one Salt master. Its methods are safe for concurrent use, and return when their context is
// done. Their errors wrap one of this package's sentinel errors, such as ErrUnreachable, and include Salt's message.
type Master interface {
	// Name identifies the master in messages and metric labels, for example "salt01" or "https://10.0.0.5:8000".
	Name() string

	// Resolve returns the minions that e matches according to the master's caches. It contacts no minion, so the result
	// includes minions that are down. An empty result without an error means that nothing matches.
	Resolve(ctx context.Context, e TargetExpression) (MatchResult, error)

	// Publish sends a job under p.ID, and returns the minions that the master expects to run it. Publishing the same ID
	// again does not run the job again, as long as the minion remembers the ID.
	Publish(ctx context.Context, p *Publication) (minions []string, err error)

	// Ping sends test.ping and invokes the callback for each minion that replies. It returns when all have replied or
	// at ctx's deadline. Reaching the deadline is not an error.
	Ping(ctx context.Context, p Ping, answered func(minion string)) error

	// Returns fetches the results that the given minions have sent so far for a Salt job, sorted by minion. The master
	// may truncate each string in a result to outputLimit bytes. An error may come with partial results.
	Returns(ctx context.Context, id model.LaunchID, minions []string, outputLimit int) ([]Return, error)

	// Key returns the public key that the master has accepted for a minion, as a PEM "PUBLIC KEY" block. It returns
	// ErrNoKey if there is none.
	Key(ctx context.Context, minion string) ([]byte, error)

	// KeyFingerprints returns the fingerprints of the master's accepted keys. Pass the State field of the previous
	// result as knownState. If no key has changed since then, the fingerprints may be omitted.
	KeyFingerprints(ctx context.Context, knownState string) (KeyFingerprints, error)

	// KeyStatuses returns the problems with the given minions' keys or cached data. Minions without problems are
	// omitted.
	KeyStatuses(ctx context.Context, minions []string) (map[string]KeyStatus, error)

	// Health checks that the Salt master itself responds. It is not enough that salt-api or a helper process does.
	Health(ctx context.Context) (Health, error)
}

// TargetExpression is a Salt target expression, which selects minions. Its field names are part of the protocol between
// nodes.
type TargetExpression struct {
	// Type is a job's target_type: glob, pcre, list, grain, grain_pcre, pillar, pillar_pcre, nodegroup, range, compound
	// or ipcidr.
	Type string
	// Text is normally a single string. For a list, it holds the minion IDs. A compound expression may be split into
	// words.
	Text []string
}

// isSentToMinionsUnexpanded reports whether the master forwards the expression to minions unchanged. This is false for
// a list or a range, which the master first expands into minion IDs.
func (e TargetExpression) isSentToMinionsUnexpanded() bool {
	return e.Type != "" && e.Type != "list" && e.Type != "range"
}

// jobTargetExpression returns a job's target expression.
func jobTargetExpression(job *model.Job) TargetExpression {
	return TargetExpression{Type: job.TargetType, Text: job.Targets}
}

// MatchResult holds the minions that a TargetExpression matches on one master.
type MatchResult struct {
	Minions []string // sorted
	Missing []string // IDs in a list target that have no accepted key; sorted
	// NoPillar lists all minions with [KeyStatus.NoPillar], if the expression is about pillar. Through salt-api, it
	// includes those whose pillar is empty.
	NoPillar []string
	// Expanded holds the terms of the expression with its nodegroups replaced, if it has any and the master can tell.
	Expanded []string

	isKeyless bool // see masterConnection.mayHaveLostKeys
}

// Ping is a request to check which minions are up.
type Ping struct {
	Minions []string
	// Filter is a filter: a minion replies only if its own data also matches this expression. The filter is ignored if
	// its Type is empty.
	Filter TargetExpression
	// CoversMostMatches is true if Minions contains most of the minions that match Filter. The ping may then target
	// Filter instead of listing every minion.
	CoversMostMatches bool
	// IdleTimeout is an idle timeout: the ping ends once no further reply has arrived for this long. Zero means no
	// limit. Only a [RemoteMaster] uses it, to end the ping on the other node.
	IdleTimeout time.Duration
}

// splitIntoSaltTargets returns the Salt targets to publish the ping to, all under one job ID. It splits a long list of
// minions into several targets, because the master sends the whole list to every minion.
func (p *Ping) splitIntoSaltTargets() (out []TargetExpression) {
	// If a long list is most of what the filter matches anyway, one publication to the filter is cheaper.
	if p.CoversMostMatches && len(p.Minions) > maxMachinesPerListTarget && p.Filter.isSentToMinionsUnexpanded() {
		return []TargetExpression{p.Filter}
	}
	for list := range slices.Chunk(p.Minions, maxMachinesPerListTarget) {
		out = append(out, p.Filter.intersectWithMinions(list))
	}
	return out
}

// Publication is a Salt job to publish to minions. Its field names are part of the protocol between nodes.
type Publication struct {
	ID       model.LaunchID
	Target   TargetExpression
	Function string         // for example "cmd.run_all"
	Kwargs   map[string]any // arguments of Function: strings, booleans, numbers, and lists and maps of these
	// OutputLimit is how many bytes of each string in a minion's result the caller needs. A master may truncate the
	// rest. Zero means that the caller will not read the results.
	OutputLimit int `cbor:"Output"`
	// Deadline is the latest time to start publishing. A request that is delayed beyond it fails with ErrUnreachable.
	// Zero means no deadline. It is set if Salt runs a job's command directly, without a wrapper.
	Deadline time.Time

	payload *launchPayload // set for launches that can be bundled with others
	// unexpanded is the same publication with its nodegroups left to the master, if the job has any.
	unexpanded *Publication
}

// Return is a minion's result of a Salt job. Its field names are part of the protocol between nodes.
type Return struct {
	Minion       string
	Code         int    // Salt's retcode, or the exit code if the function ran a command
	Success      bool   // Salt's success flag
	Stdout       string // stdout of cmd.run_all; for other functions, the return value as text
	Stderr       string
	OmittedBytes int `cbor:"LeftOut"` // bytes truncated from Stdout and Stderr
	// TimedOut is true if the minion killed the command at its timeout. The command's output is lost in that case.
	TimedOut bool
	// SaltError is Salt's error message if the function could not run at all, for example because the function, the
	// user or the directory does not exist.
	SaltError string `cbor:"Refused"`
}

// Health is the result of a master's health check. Its field names are part of the protocol between nodes.
type Health struct {
	Version      string        // Salt version, for example "3007.14"
	ResponseTime time.Duration `cbor:"Took"` // response time
	// HasZMQFiltering is true if the master sends a publication only to the targeted minions (zmq_filtering). Otherwise
	// every minion receives every publication.
	HasZMQFiltering bool `cbor:"Filtered"`
	Minions         int  // number of accepted keys
	// Warnings tells the operator of faults such as a buggy Salt version or a missing permission.
	Warnings string `cbor:"Notes"`
	// HasPillarCache is true if the master is known to have Salt's option pillar_cache.
	HasPillarCache bool
}

// Errors from Master methods wrap one of these errors, called their class. The class tells the caller whether to retry.
var (
	// ErrUnreachable means that the request did not reach the master, so nothing was published. Try another master.
	ErrUnreachable = errors.New("salt master can't be reached")
	// ErrOutcomeUnknown means that Salt may or may not have sent the job to the minions. The caller should retry a
	// launch with the same ID, and may use a different master.
	ErrOutcomeUnknown = errors.New("salt gave no clear answer")
	// ErrDenied means that Salt rejected the login, that a permission is missing, or that salt-api has this kind of
	// request disabled. Another master may allow the request.
	ErrDenied = errors.New("denied by Salt")
	// ErrInvalidExpression means that the target expression is invalid or needs something that the master lacks.
	// Examples are an unknown nodegroup, a malformed compound expression and a range without a range server. Every
	// master with the same configuration returns this error too.
	ErrInvalidExpression = errors.New("target expression is not understood by salt")
	// ErrNoKey means that the master has not accepted a key for the minion.
	ErrNoKey = errors.New("no accepted key")
)
