package main

import (
	"encoding/json"
	"slices"
	"time"

	"github.com/syscollective/saltpeter/fsm"
	"github.com/syscollective/saltpeter/internal/model"
)

// configure activates a configuration. Job "a" has random keys, "b" and "c" follow it, and "d" competes with it.
func (w *world) configure() {
	config := &fsm.ApplyConfig{}
	if w.store.View().JobCount() == 0 {
		w.activateJobs(config, w.settings(), w.jobs())
		return
	}

	for _, option := range jobOptions {
		if w.chance(15) {
			w.features[option.key] = !w.features[option.key]
		}
	}
	if w.chance(10) {
		config.Maintenance = model.FileMaintenance{Global: w.chance(30), Machines: machines[:1]}
	}
	config.Pushed = w.chance(30)
	config.BaseRevision = w.store.View().Revision().Number
	config.By = pick(w, "", "bob")
	w.activateJobs(config, w.settings(), slices.DeleteFunc(w.jobs(), func(*model.Job) bool { return w.chance(15) }))
}

// activateJobs completes config with the settings and those jobs that the active rules allow, and applies it.
func (w *world) activateJobs(config *fsm.ApplyConfig, settings model.Settings, jobs []*model.Job) {
	config.ID = w.newID()
	config.Last = true
	config.FilesDigest = "f"
	config.Settings = must(json.Marshal(settings))
	if w.has("files of revisions", 50) {
		config.Files = []string{"a.yaml", w.newID() + ".yaml"}
		config.SettingChanges = []model.SettingChange{{Type: "channel", Name: "ops", Kind: "changed"}}
	}

	put := &fsm.PutDefinitions{}
	for _, job := range jobs {
		if w.allows(job) {
			encoded := must(job.Encode())
			put.Encoded = append(put.Encoded, encoded)
			config.Jobs = append(config.Jobs, model.JobDigest{Name: job.Name, Digest: model.DigestOf(encoded)})
		}
	}
	w.apply(put, config)
}

func (w *world) settings() model.Settings {
	s := model.DefaultSettings()
	s.Channels = []model.Channel{{Name: "ops", Kind: model.ChannelWebhook}}
	s.Notify = []string{"ops"}
	s.Shadow = len(w.entries) > 2 && w.chance(15)
	if w.chance(70) {
		s.Channels = append(s.Channels, model.Channel{Name: "pager", Kind: model.ChannelWebhook})
	}
	if w.has("reminders", 30) {
		s.Channels[0].RemindEvery = time.Minute
	}
	if w.has("known_label", 30) {
		s.Channels[0].LabelsKnownFailures = true
	}
	s.Resources = map[string]model.Resource{"db": {Slots: pick(w, 1, 2)}, "disk": {Slots: 1, PerMachine: true}}
	if w.has("limit on all jobs", 10) {
		s.Resources["*"] = model.Resource{Slots: 2, PerMachine: w.chance(30)}
	}
	if w.has("min_voters", 20) {
		s.MinVoters = 2
	}
	if w.has("retention", 25) {
		s.HistoryAge = 2 * time.Hour
		s.HistoryRuns = pick(w, 1, 3, 100)
		s.HistoryTargets = pick(w, 6, 1000)
		s.OutputTotal = pick[int64](w, 12, 1<<20)
	}
	return s
}

func (w *world) jobs() []*model.Job {
	a := newJob("a")
	for _, option := range jobOptions {
		changed := *a
		option.set(w, &changed)
		if w.has(option.key, option.percent) && w.allows(&changed) {
			*a = changed
		}
	}
	if a.Schedule.AsWritten == "" && w.has("list of schedules", 20) {
		a.Schedule.Min = "0-29"
		a.Schedule.ExtraEntries = pick(w, "* 30-59 * * * * *", "* 30-44 * * * * *\n* 45-59 * * * * *")
	}
	jobs := []*model.Job{a}

	if w.has("after", 45) {
		b := newJob("b")
		b.After, b.Notify, b.AllowOverlap = "a", []string{"ops"}, w.has("followers overlap", 50)
		if w.has("followers wait", 30) && !b.AllowOverlap {
			b.OverlapAction = model.QueueWait
		}
		if w.has("after all", 25) {
			b.After, b.AfterAll = "", []string{"a", "d"}
		}
		jobs = append(jobs, b)
	}
	if w.has("after_failure", 35) {
		c := newJob("c")
		c.AfterFailure, c.Retry.Times = "a", pick(w, 0, 0, 1)
		jobs = append(jobs, c)
	}
	if len(a.Uses) > 0 || a.Reboot != nil || w.features["after all"] {
		d := newJob("d")
		d.Uses = a.Uses
		if a.Reboot != nil {
			d.Notify = []string{"ops"}
		}
		jobs = append(jobs, d)
	}
	return jobs
}

func newJob(name string) *model.Job {
	return &model.Job{
		Name: name, Group: "g", Command: "true", Targets: []string{"*"}, TargetType: "glob", OutputLimit: 8,
		Schedule:   model.Schedule{Sec: "*", Min: "*", Hour: "*", Dom: "*", Mon: "*", Dow: "*", Year: "*"},
		UseWrapper: true, StartMode: model.StartClaim,
	}
}

// jobOptions lists the keys that job "a" may have, and the percentage of logs in which it has them.
var jobOptions = []struct {
	key     string
	percent int
	set     func(w *world, j *model.Job)
}{
	{"notify", 85, func(w *world, j *model.Job) {
		j.Notify = pick(w, []string{"ops"}, []string{"ops"}, []string{"pager"}, []string{"ops", "pager"})
	}},
	{"heartbeat_url", 25, func(_ *world, j *model.Job) { j.HeartbeatURL = "http://localhost/" }},
	{"group", 10, func(_ *world, j *model.Job) { j.Group = "h" }},
	{"function", 25, func(_ *world, j *model.Job) {
		j.Function = "state.apply"
		j.OutputLimit = 1 << 20
	}},
	{"written keys", 70, func(w *world, j *model.Job) {
		j.AsWritten = json.RawMessage(pick(w, `{"command":"a"}`, `{"command":"b"}`, `{"command":"a","user":"u"}`))
	}},
	{"schedule: never", 15, func(_ *world, j *model.Job) { j.Schedule = model.Schedule{AsWritten: "never"} }},
	{"timeout", 40, func(_ *world, j *model.Job) { j.Timeout = 30 * time.Second }},
	{"notify_output", 20, func(_ *world, j *model.Job) { j.NotifyOutput = j.Notify }},
	{"notify_after", 25, func(_ *world, j *model.Job) { j.NotifyAfter = 2 }},
	{"finish_within", 30, func(_ *world, j *model.Job) { j.FinishWithin = 10 * time.Second }},
	{"allow_overlap", 25, func(_ *world, j *model.Job) { j.AllowOverlap = true }},
	{"overlap: machine", 20, func(_ *world, j *model.Job) {
		if !j.MayOverlap() {
			j.OverlapScope = model.OverlapMachine
		}
	}},
	{"overlap: wait or replace", 50, func(w *world, j *model.Job) {
		if !j.MayOverlap() {
			j.OverlapAction = pick(w, model.QueueWait, model.QueueReplace)
		}
	}},
	{"number_of_targets", 25, func(w *world, j *model.Job) { j.NumberOfTargets = pick(w, 1, 2) }},
	{"batch_size", 20, func(w *world, j *model.Job) { j.Batch.Size = pick(w, 1, 2) }},
	{"stop_after_failures", 50, func(_ *world, j *model.Job) { j.StopAfterFailures.Machines = min(j.Batch.Size, 1) }},
	{"retry", 60, func(w *world, j *model.Job) {
		j.Retry = model.Retry{Times: pick(w, 1, 2), Delay: pick(w, 0, 10*time.Second), IncludesLost: w.chance(50)}
	}},
	{"unreachable", 25, func(w *world, j *model.Job) { j.MaxUnreachable = pick(w, 4000, model.FullShare) }},
	{"success", 15, func(_ *world, j *model.Job) { j.MinSuccess = 5000 }},
	{"splay", 15, func(_ *world, j *model.Job) { j.Splay = 5 * time.Second }},
	{"start_within", 20, func(_ *world, j *model.Job) { j.StartWithin = 10 * time.Second }},
	{"uses", 25, func(w *world, j *model.Job) {
		j.Uses = pick(w, []string{"db"}, []string{"disk"}, []string{"db", "disk"})
	}},
	{"catch_up", 65, func(w *world, j *model.Job) {
		if j.NumberOfTargets == 0 && j.StartWithin == 0 {
			j.CatchUp = pick(w, time.Minute, time.Hour, time.Hour)
		}
	}},
	{"parameters", 25, func(w *world, j *model.Job) {
		j.Parameters = map[string]string{"p": pick(w, "0", "[0-9]", "[0-9]")}
		if w.has("default values", 70) {
			j.Env = map[string]string{"p": "1"}
		}
	}},
	{"no wrapper", 8, func(_ *world, j *model.Job) { j.UseWrapper = false }},
	{"reboot", 35, addReboot},
}
