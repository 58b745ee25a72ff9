package main

import (
	"bytes"
	"slices"

	"github.com/syscollective/saltpeter/fsm"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/storage/backup"
)

// operate does something that operators do, or some housekeeping.
func (w *world) operate() {
	switch n := w.random.IntN(100); {
	case n < 25 && w.has("manual starts", 60):
		w.startManually()
	case n < 25:
	case n < 38 && w.has("kills", 50):
		w.applyAsUser(&fsm.Kill{Run: w.pickRun().Num, Machines: pick(w, nil, nil, machines[:1], machines[1:2])})
	case n < 38:
	case n < 55 && w.has("maintenance", 40):
		w.changeWindow()
	case n < 55:
	case n < 65 && w.has("edits", 40):
		w.configure()
	case n < 65:
	case n < 72 && w.has("known failures", 60):
		w.applyAsUser(&fsm.MarkKnown{
			Job: "a", Remark: "disk", Unmark: w.chance(25), ForMillis: pick[int64](w, 0, 9000),
		})
	case n < 72:
	case n < 82 && w.has("retention", 25):
		w.retain()
	case n < 82:
	case n < 90 && w.has("restores", 15):
		w.backUpOrRestore()
	case n < 90 && w.has("newer backups", 6):
		w.restoreNewerBackup()
	case n < 90:
	case n < 94 && w.has("voters", 30):
		w.apply(&fsm.SetVoters{Count: pick(w, 1, 2, 2, 3, 3, 5)})
	case n < 97 && w.has("recovered history", 20):
		w.recover()
	case w.has("rare commands", 40):
		w.applyRareCommand()
	}
}

func (w *world) startManually() {
	request := model.StartRequest{
		Job: pick(w, "a", "a", "a", "a", "a", "b"), IdempotencyKey: pick(w, w.newID(), w.newID(), w.newID(), "shared"),
		Machines: pick(w, nil, nil, machines[:1], machines[1:2], machines[:2]),
	}
	if r := w.pickRun(); r.ID != "" && w.chance(30) {
		request.Job, request.Parent = r.Job, r.ID
	}
	if w.features["parameters"] && w.chance(60) {
		request.Parameters = map[string]string{"p": pick(w, "1", "2")}
	}
	if w.has("planned starts", 50) && w.chance(60) {
		request.At = w.now/1000 + pick[int64](w, 0, 1, 5, 30, 30)
	}
	started, _ := w.applyAsUser(&fsm.StartRun{Request: request}).(fsm.RunStarted)

	switch {
	case request.At != 0 && w.chance(15):
		w.applyAsUser(&fsm.CancelPlannedStart{ID: started.RunID})
	case request.At != 0 && w.chance(20):
		token := model.Token{Name: "ann", Role: model.Role(1), Hash: pick(w, callers[:2]...).TokenHash}
		w.apply(&fsm.PutToken{Token: token}, &fsm.RevokeToken{Hash: token.Hash, KeepStarts: w.chance(20)})
	case w.chance(10):
		request.Note = pick(w, "", "same key")
		w.applyAsUser(&fsm.StartRun{Request: request})
	}
}

func (w *world) changeWindow() {
	window := pick(w,
		model.Window{Scope: model.ScopeMachine, Name: "m1"},
		model.Window{Scope: model.ScopeMachine, Name: "m2"},
		model.Window{Scope: model.ScopeMachine, Name: "m*", IsPattern: true},
		model.Window{Scope: model.ScopeJob, Name: pick(w, "a", "a", "b")},
		model.Window{Scope: model.ScopeJob, Name: pick(w, "a", "a", "b"), Pause: true},
		pick(w, model.Window{Scope: model.ScopeAll}, model.Window{Scope: model.ScopeGroup, Name: "g"}),
	)
	window.UntilMillis = w.now + pick[int64](w, 15_000, 40_000)
	switch n := w.random.IntN(100); {
	case n < 60 && !window.IsPattern:
		w.applyAsUser(&fsm.SetWindow{Window: window})
	case n < 75:
		if w.chance(50) {
			window.Planned, window.FromMillis = true, w.now+5000
		}
		w.applyAsUser(&fsm.SetWindows{Windows: []model.Window{window}})
	case n < 82:
		files := model.FileMaintenance{Machines: []string{"m[13]"}, Jobs: []string{"b"}}
		w.apply(pick(w, &fsm.MaintainFiles{On: files}, &fsm.MaintainFiles{Off: files}))
	default:
		window = pick(w, append(slices.Clone(w.store.View().Windows()), window)...)
		w.applyAsUser(&fsm.LiftWindow{Scope: window.Scope, Name: window.Name, Pause: window.Pause})
	}
}

func (w *world) retain() {
	w.now += pick[int64](w, 1000, 1800_000, 7200_000, 90_000_000)
	var rounds []fsm.Command
	for i := range pick[uint64](w, 1, 8) {
		round := &fsm.Retain{Round: w.store.View().NextRetentionRound() + i}
		if w.has("small disk", 30) {
			round.MaxOutputBytes = 10
		}
		rounds = append(rounds, round)
	}
	w.apply(rounds...)

	nums, _ := w.store.View().RunsToPack(0, 0, 2)
	for _, num := range nums {
		if parts, _, err := w.store.BuildOutputPackParts(num); err == nil && len(parts) > 0 {
			w.apply(&fsm.PackOutput{Parts: parts})
		}
	}
}

func (w *world) backUpOrRestore() {
	if w.backup == nil {
		w.backup = w.backUp()
		return
	}
	if w.has("foreign backups", 40) {
		w.backup = w.newForeignBackup()
	}
	w.restore(w.backup)
	w.backup = nil
}

// newForeignBackup returns a backup of another cluster, which may have been recovered.
func (w *world) newForeignBackup() []fsm.RestorePart {
	other := &world{random: w.random, store: newStore(), now: w.now, features: map[string]bool{"restores": false}}
	other.activateRules(pick(w, 8, 9))
	other.apply(&fsm.InitCluster{ClusterID: "other"})
	other.configure()
	for range 15 {
		other.step()
	}
	if w.chance(50) {
		other.recover()
	}
	w.now = other.now
	return other.backUp()
}

// recover begins an epoch as a recovered node does. The ID of the new history depends on that node.
func (w *world) recover() {
	begin := &fsm.BeginEpoch{Epoch: w.store.View().Epoch() + 1, Reason: "recovered"}
	w.applyRequests(request{fsm.Envelope{Actor: "saltpeter recover", Origin: pick(w, "node a", "node b")}, begin})
	w.apply(&fsm.LiftWindow{Scope: model.ScopeAll})
}

// restoreNewerBackup restores a backup of a copy of the cluster that has run for longer.
func (w *world) restoreNewerBackup() {
	ahead := w.fork()
	ahead.features["newer backups"] = false
	for range pick(w, 5, 20, 40) {
		ahead.step()
	}
	w.now = ahead.now
	w.restore(ahead.backUp())
}

func (w *world) backUp() (parts []fsm.RestorePart) {
	var file bytes.Buffer
	must(w.store.WriteBackup(&file, backup.Metadata{WithOutput: w.chance(50)}))
	_, _, err := backup.Read(&file, func(kind backup.PartKind, body []byte) error {
		parts = append(parts, fsm.RestorePart{Part: len(parts), Kind: kind, Data: slices.Clone(body)})
		return nil
	})
	if err != nil {
		panic(err)
	}
	return parts
}

func (w *world) restore(parts []fsm.RestorePart) {
	id := w.newID()
	for _, part := range parts {
		part.ID = id
		w.apply(&part)
	}
	w.apply(&fsm.Restore{ID: id, Parts: len(parts), AllowOtherCluster: w.features["foreign backups"]})
	w.apply(&fsm.LiftWindow{Scope: model.ScopeAll})
}

func (w *world) applyRareCommand() {
	exec := newJob(model.ExecJob)
	exec.OneOff, exec.AllowOverlap = true, true
	runExec := &fsm.RunCommand{
		Definition: must(exec.Encode()), Request: model.StartRequest{Job: exec.Name, IdempotencyKey: w.newID()},
	}
	token := model.Token{Name: "ann", Role: model.Role(1), Hash: model.Digest{1}}
	alerts := []model.Alert{{Kind: model.AlertSalt}, {Kind: model.AlertMaintenance, Name: "m1"}}
	if w.chance(50) {
		alerts = append(alerts, model.Alert{Kind: model.AlertChannel, Name: "ops"})
	}
	if w.chance(50) {
		alerts[1].Channels = []string{"pager"}
	}
	if w.chance(50) {
		alerts = append(alerts, model.Alert{Kind: model.AlertVoters})
	}
	var host string
	if w.chance(70) {
		alerts[1].Sources = pick(w, []string{"check=disk"}, []string{"check=disk", "node=n"})
		host = pick(w, "h1", "h2")
	}
	lost := []fsm.LostSegment{{FirstNo: 900, LastNo: 900}}

	w.apply(pick(w,
		[]fsm.Command{runExec},
		[]fsm.Command{&fsm.Checkpoint{}, &fsm.SetUnreachedGateways{
			Machine: pick(w, machines[:2]...), URLs: pick(w, nil, []string{"wss://b"}, []string{"wss://c"}),
		}},
		[]fsm.Command{
			&fsm.CompactOutput{From: 1, To: 1},
			&fsm.LoseSegments{Round: pick[uint64](w, 1, 2), InFeed: w.chance(50), Segments: lost},
		},
		[]fsm.Command{
			&fsm.BeginEpoch{Epoch: w.store.View().Epoch() + 1, Reason: "recovered"},
			&fsm.LiftWindow{Scope: model.ScopeAll},
		},
		[]fsm.Command{&fsm.SetAlerts{Alerts: alerts[w.random.IntN(3):]}},
		[]fsm.Command{&fsm.PullMarks{RewindToUnix: w.now/1000 - 20}},
		[]fsm.Command{&fsm.PutToken{Token: token}, &fsm.RevokeToken{Hash: model.Digest{pick[byte](w, 1, 2)}}},
		[]fsm.Command{pick[fsm.Command](w,
			&fsm.SetNode{Node: fsm.NodeRecord{ID: "n", Name: "n", Version: pick(w, "1", "2"), Host: host}},
			&fsm.ForgetNode{ID: "n"},
			&fsm.SetLaunchKey{KeyID: pick(w, "k1", "k2")},
			&fsm.MoveReader{Reader: model.FeedReader{Name: "notify:ops", Next: w.store.View().NextEventSeq()}},
		)},
	)...)
}
