package fsm

import (
	"cmp"
	"slices"

	"github.com/syscollective/saltpeter"
)

// maxRevokedTokens is the number of recently revoked tokens to remember. Remembering a token keeps a repeated PutToken
// command from reviving it. It also lets the API tell a client that its token was revoked.
const maxRevokedTokens = 250

// maxKeyIDBytes is the maximum length of a launch key's ID.
const maxKeyIDBytes = 64

func (c *PutToken) apply(a *applier) any {
	token := c.Token
	if old, ok := a.s.tokens.Get(string(token.Hash[:])); ok {
		if old.Name != token.Name || old.RevokedMillis != 0 {
			return newRefusal(saltpeter.CodeConflict, "this secret was already used for token %q; create a new one",
				old.Name)
		}
		return TokenResult{Token: old}
	}
	if err := saltpeter.CheckTokenName(token.Name); err != nil {
		return newRefusal(saltpeter.CodeInvalid, "%v", err)
	}
	switch {
	case !token.Role.Valid():
		return newRefusal(saltpeter.CodeInvalid, "unknown role %d", token.Role)
	case len(token.Groups) > 0 && token.Role != saltpeter.RoleOperator:
		return newRefusal(saltpeter.CodeInvalid, "only the operator role can be limited to groups")
	case saltpeter.CheckGroups(token.Groups) != nil:
		return newRefusal(saltpeter.CodeInvalid, "%v", saltpeter.CheckGroups(token.Groups))
	case token.Hash == saltpeter.Digest{}:
		return newRefusal(saltpeter.CodeInvalid, "a token needs a hash")
	case token.ExpiresMillis != 0 && token.ExpiresMillis <= a.env.Millis, token.ExpiresMillis > maxMillis:
		return newRefusal(saltpeter.CodeInvalid, "the token would expire before it begins, or after the year 9999")
	}
	if old, ok := a.s.findTokenByName(token.Name); ok {
		refusal := newRefusal(saltpeter.CodeConflict, "token %q already exists (%s)", token.Name, old.Role)
		refusal.Hint = "revoke it first, or use another name"
		return refusal
	}
	if a.s.tokens.Len()-a.s.countRevokedTokens() >= saltpeter.MaxTokens {
		refusal := newRefusal(saltpeter.CodeTooMany, "the limit of %d tokens is reached", saltpeter.MaxTokens)
		refusal.Hint = "revoke those that are not used: spctl token list"
		return refusal
	}
	token.Actor = sanitizeEventText(a.env.Actor)
	token.Origin = sanitizeEventText(a.env.Origin)
	token.CreatedMillis = a.env.Millis
	token.RevokedMillis = 0
	token.RevokedBy = ""
	a.s.tokens.Set(string(token.Hash[:]), token)
	a.emitEvent(saltpeter.Event{
		Type: saltpeter.EventTokenCreated, Actor: a.env.Actor, Text: token.Name + " (" + token.RoleSpec() + ")",
	})
	return TokenResult{Token: token}
}

func (c *RevokeToken) apply(a *applier) any {
	t, ok := a.s.tokens.Get(string(c.Hash[:]))
	if !ok {
		return newRefusal(saltpeter.CodeNotFound, "there is no such token")
	}
	if t.RevokedMillis != 0 {
		return TokenResult{Token: t}
	}
	t.RevokedMillis = a.env.Millis
	t.RevokedBy = sanitizeEventText(a.env.Actor)
	a.s.tokens.Set(string(c.Hash[:]), t)
	a.s.pruneRevokedTokens(c.Hash)
	a.emitEvent(saltpeter.Event{
		Type: saltpeter.EventTokenRevoked, Actor: a.env.Actor, Text: t.Name + " (" + t.RoleSpec() + ")",
	})
	if !c.KeepStarts {
		a.cancelStartsPlannedByToken(t.Name)
	}
	return TokenResult{Token: t}
}

// findTokenByName returns the unrevoked token with the given name. A scan is fast enough, because there are at most a
// thousand tokens.
func (s *state) findTokenByName(name string) (found saltpeter.Token, ok bool) {
	s.tokens.Scan(func(_ string, t saltpeter.Token) bool {
		if t.Name == name && t.RevokedMillis == 0 {
			found, ok = t, true
		}
		return !ok
	})
	return found, ok
}

func (s *state) countRevokedTokens() int {
	n := 0
	s.tokens.Scan(func(_ string, t saltpeter.Token) bool {
		n += boolToInt(t.RevokedMillis != 0)
		return true
	})
	return n
}

// pruneRevokedTokens deletes the token that was revoked longest ago, if there are more than maxRevokedTokens. The token
// with the hash justRevoked is always kept, because the command that revoked it may be repeated.
func (s *state) pruneRevokedTokens(justRevoked saltpeter.Digest) {
	if s.countRevokedTokens() <= maxRevokedTokens {
		return
	}
	var oldest saltpeter.Token
	s.tokens.Scan(func(_ string, t saltpeter.Token) bool {
		isOlder := oldest.RevokedMillis == 0 || t.RevokedMillis < oldest.RevokedMillis
		if t.RevokedMillis != 0 && t.Hash != justRevoked && isOlder {
			oldest = t
		}
		return true
	})
	s.tokens.Delete(string(oldest.Hash[:]))
}

func (c *SetLaunchKey) apply(a *applier) any {
	if refusal := a.checkLeaderTerm(); refusal != nil {
		return refusal
	}
	if c.Key == "" || len(c.Key) > maxKeyIDBytes {
		return newRefusal(saltpeter.CodeInvalid, "%q is not the id of a key", c.Key)
	}
	s := a.s
	if currentLaunchKey(s.LaunchKeys) == c.Key {
		return Done{}
	}
	s.LaunchKeys = s.launchKeysInUse(a.env.Millis)
	if currentLaunchKey(s.LaunchKeys) != c.Key {
		s.LaunchKeys = append(s.LaunchKeys, saltpeter.LaunchKey{From: s.LastLaunch + 1, Key: c.Key})
	}
	return Done{}
}

// currentLaunchKey returns the ID of the cluster key that is used to launch new commands on machines. That is the last
// entry in keys. It returns "" if keys is empty.
func currentLaunchKey(keys []saltpeter.LaunchKey) string {
	if len(keys) == 0 {
		return ""
	}
	return keys[len(keys)-1].Key
}

// launchKeysInUse returns the cluster keys that are still needed, because wrappers that were launched with them may
// still report. The result is a new slice.
func (s *state) launchKeysInUse(millis int64) []saltpeter.LaunchKey {
	used := make(map[int]bool)
	s.eachRunExpectingReports(millis, func(r *run) {
		for _, b := range r.Batches {
			used[s.launchKeyIndex(b.Launch)] = true
		}
	})
	var list []saltpeter.LaunchKey
	for i, k := range s.LaunchKeys {
		if used[i] {
			list = append(list, k)
		}
	}
	return list
}

// lostResultTimeoutMillis is how long to wait for a lost machine's result, counted from the end of the run. A
// disconnected site should be back within this time.
//
// During the wait, the cluster key that launched the run can't be removed. Killing the run ends the wait.
const lostResultTimeoutMillis = 7 * 24 * 3600 * 1000

// eachRunExpectingReports calls visit once for each run whose wrappers may still report. These are:
//
//   - unfinished runs
//   - runs with a lost machine that has reconnected
//   - runs that ended within lostResultTimeoutMillis and still have a lost machine
func (s *state) eachRunExpectingReports(millis int64, visit func(*run)) {
	s.unfinished.Scan(func(num uint64, _ struct{}) bool {
		if r, ok := s.runs.Get(num); ok {
			visit(r)
		}
		return true
	})
	s.reconnectedRuns.Scan(func(num uint64, _ struct{}) bool {
		if r, ok := s.runs.Get(num); ok && r.State.Final() {
			visit(r)
		}
		return true
	})
	s.assumedRuns.Ascend(timeKey[uint64]{millis: millis - lostResultTimeoutMillis}, func(e timeKey[uint64]) bool {
		if r, ok := s.runs.Get(e.id); ok && r.Backs == 0 && r.mayGetResultFromLostMachine() {
			visit(r)
		}
		return true
	})
}

// mayGetResultFromLostMachine reports whether a lost machine of r may still send its result. That is the case if the
// machine was lost while its wrapper ran the command, and no kill has been requested since.
func (r *run) mayGetResultFromLostMachine() bool {
	if r.assumedCount == 0 {
		return false
	}
	for i := range r.numTargets() {
		if t := r.targetAt(i); t.nonce != nil && !t.nonce.IsWrapperless() && !t.hasFlag(flagKilling) {
			return true
		}
	}
	return false
}

// launchKeyIndex returns the index in s.LaunchKeys of the cluster key that was current when the given launch was made.
// It returns -1 if the launch is older than all the keys.
func (s *state) launchKeyIndex(id saltpeter.LaunchID) int {
	i, found := slices.BinarySearchFunc(s.LaunchKeys, id, func(k saltpeter.LaunchKey, id saltpeter.LaunchID) int {
		return cmp.Compare(k.From, id)
	})
	if found {
		return i
	}
	return i - 1
}
