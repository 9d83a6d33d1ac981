package debezium

import "github.com/lsnode/lsnode/internal/sys/jsonwalk"

// Column is a column's name and its value as JSON.
type Column = jsonwalk.Member

// Event is a decoded event. Its rows keep the order of their columns. The zero value is ready for [Event.Decode].
type Event struct {
	Op string // empty unless this is a row event
	// Key, Before and After are nil if the event has null or nothing there. The values refer to the decoded data.
	Key, Before, After []Column
	Source             Origin

	members []jsonwalk.Member // all members of the event, in order
}

// Decode replaces e with the event in data. It reuses e's memory, which makes a series of similar events cheap.
func (e *Event) Decode(data []byte) error {
	earlier := *e
	*e = Event{members: earlier.members[:0]}
	return jsonwalk.Walk(data, func(r *jsonwalk.Reader) {
		for name := range r.Object() {
			m := jsonwalk.Member{Name: earlier.nameAt(len(e.members), name)}
			m.Value = r.Capture(func() { e.readMember(r, m.Name, &earlier) })
			e.members = append(e.members, m)
		}
	})
}

// nameAt converts a name to a string, without allocating if the event's member i has that name.
func (e *Event) nameAt(i int, name []byte) string {
	if i < len(e.members) && e.members[i].Name == string(name) {
		return e.members[i].Name
	}
	return string(name)
}

func (e *Event) readMember(r *jsonwalk.Reader, name string, earlier *Event) {
	switch name {
	case "op":
		e.Op = string(r.Text())
	case "key":
		e.Key = r.MembersLike(earlier.Key)
	case "before":
		e.Before = r.MembersLike(earlier.Before)
	case "after":
		e.After = r.MembersLike(earlier.After)
	case "source":
		e.Source, earlier.Source = earlier.Source, Origin{}
		r.Fail(e.Source.decode(r.Raw()))
	default:
		r.Raw()
	}
}
