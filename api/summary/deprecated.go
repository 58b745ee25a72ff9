package summary

// Scene is the former name of [Summarizer].
//
// Deprecated: Use [Summarizer].
type Scene = Summarizer

// Maker is the former name of [Service].
//
// Deprecated: Use [Service].
type Maker = Service
