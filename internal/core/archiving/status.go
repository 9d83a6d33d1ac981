package archiving

import (
	"cmp"
	"errors"
	"math"
	"slices"
	"time"

	"github.com/lsnode/lsnode/archive/archiver"
	"github.com/lsnode/lsnode/internal/core/database"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/txlog"
)

// lagThreshold is the minimum age of an unarchived commit at which the archive is reported as lagging.
const lagThreshold = 10 * time.Second

// Status describes the health and progress of the archive. The primary asks its own archivers. Other nodes rely
// on what the primary has reported, directly and through Raft. If there is no evidence that archiving works,
// the health is "unknown" with a reason, not "ok".
func (a *Archives) Status(now time.Time) api.Archive {
	if a.Config.Archive == "" {
		return api.Archive{State: api.ArchiveOff}
	}
	all := CombineStatus(a.destinationStatus(now))
	all.Encrypted, all.Inherited, all.WriteError = len(a.Config.ArchiveRecipients) > 0, a.inherited, a.WriteError()
	return all
}

// destinationStatus describes each destination.
func (a *Archives) destinationStatus(now time.Time) []api.ArchivePlace {
	session := a.Role.Session()
	if session == nil || session.Archiver == nil {
		return a.reportedStatus(session != nil, now)
	}
	var places []api.ArchivePlace
	databases := a.Databases.All()
	for _, s := range a.destinations {
		v := a.accesses[s.index].Load().verdict(uint64(session.Epoch))
		places = append(places, api.ArchivePlace{URL: s.url, State: v.State, Reason: v.Reason,
			Retention: s.retainer.Load().status(), Databases: slices.Grow([]api.ArchiveDatabase(nil), len(databases))})
	}
	interval := a.Policy().Segment
	for _, d := range databases {
		empty := a.TXLog.Last(d.Name).TXID == 0
		for i, s := range session.Archiver.Status(d.Name) {
			db, state := primaryDatabaseStatus(d.Name, s, empty, interval, now)
			AddDatabaseStatus(&places[i], db, state)
			if places[i].State == api.ArchiveUnknown && places[i].Reason == "" {
				places[i].Reason = "no confirmation yet that " + d.Name + " is archived here"
			}
		}
	}
	a.noteNotCreated(places, databases)
	return places
}

// noteNotCreated names a configured database that has no file, because its path may be mistyped. An archive to which
// no database can be written is not known to work.
func (a *Archives) noteNotCreated(places []api.ArchivePlace, databases []*database.Database) {
	at := slices.IndexFunc(databases, func(d *database.Database) bool {
		return d.Progress.NotCreated() && a.Databases.Explicit(d.Name)
	})
	for i := range places {
		if at < 0 || places[i].State != api.ArchiveOK {
			continue
		}
		places[i].Reason = "nothing of " + databases[at].Name + " is backed up, because " + databases[at].Path +
			" does not exist yet or is empty"
		if !slices.ContainsFunc(databases, func(d *database.Database) bool { return !d.Progress.NotCreated() }) {
			places[i].State = api.ArchiveUnknown
		}
	}
}

// reportedStatus returns the status of each archive destination when this node is not archiving. A follower
// relies on the primary's reports. If this node is the primary, its archiver has failed to start, so every
// destination is shown as failing.
func (a *Archives) reportedStatus(primary bool, now time.Time) (places []api.ArchivePlace) {
	reports, received := a.reports(), a.primaryVerdicts.Load()
	// Read the list once, because CombineStatus needs the same databases for every destination.
	databases := a.Databases.All()
	for i, s := range a.destinations {
		term, read := a.Cluster.State().Primary, s.reading.Load()
		v := read.qualify(received.forDestination(a.Config.Archives(), i, term, now), term.Epoch)
		if primary {
			v = verdict{State: api.ArchiveFailing, Reason: "the primary could not start archiving; see its log for the cause"}
		}
		place := api.ArchivePlace{URL: s.url, State: v.State, Reason: v.Reason, Retention: v.Retention}
		policy := a.Policy()
		for _, d := range databases {
			var report archiver.Report
			if !v.elsewhere && !read.mismatch() {
				report = a.report(reports, d.Name, i)
			}
			db, state := reportedDatabaseStatus(d, report, policy, a.startedAt, now)
			if v.Progress != nil {
				v.Progress.update(&db)
			}
			// The primary knows best whether it lags.
			if state == api.ArchiveLagging && v.Progress != nil {
				state = api.ArchiveOK
			}
			db.Error, db.Warning = cmp.Or(v.Errors[d.Name], db.Error), v.Warnings[d.Name]
			AddDatabaseStatus(&place, db, state)
		}
		places = append(places, place)
	}
	return places
}

// primaryDatabaseStatus returns the archive status of one database as the primary sees it. Set empty to true if
// the database has no commit to archive yet.
func primaryDatabaseStatus(name string, s archiver.Status, empty bool, interval time.Duration,
	now time.Time) (api.ArchiveDatabase, api.ArchiveState) {
	db := api.ArchiveDatabase{Name: name, Backlog: s.Transactions, BacklogBytes: s.Bytes}
	if s.TXID != 0 {
		db.TXID, db.At = s.TXID.String(), s.Time.UTC().Format(time.RFC3339Nano)
	}
	// Until its first upload, a new primary has only its predecessor's last report. A check of the archive can be newer.
	if s.Proven > s.TXID && uint64(s.Proven-s.TXID) < s.Transactions {
		db.Backlog -= uint64(s.Proven - s.TXID)
	}
	setProofs(&db, archiver.Proof{TXID: s.Proven, At: s.ProvenAt}, s.Tested)
	if s.Warning != nil {
		db.Warning = s.Warning.Error()
	}
	age := time.Duration(0)
	if s.Transactions > 0 && !s.Since.IsZero() {
		age = now.Sub(s.Since)
		db.BacklogSeconds = age.Seconds()
	}
	switch {
	case errors.Is(s.Err, api.ErrFewCopies): // The commits wait for another host, which may be restarting.
		db.Error = s.Err.Error()
		return db, api.ArchiveLagging
	case s.Err != nil:
		db.Error = s.Err.Error()
		return db, api.ArchiveFailing
	case age > max(lagThreshold, 3*interval):
		return db, api.ArchiveLagging
	// Report the database's archive state as "unknown" until this primary has found the database in the store.
	// Progress recorded by an earlier primary is no proof, because that primary may have uploaded to a
	// different store, unless the checks of other databases have ruled that out.
	case !empty && !s.Found && !s.Presumed:
		return db, api.ArchiveUnknown
	}
	return db, api.ArchiveOK
}

// reportedDatabaseStatus returns one database's archive status, based on the progress that the primary has
// recorded in Raft. Upload errors are not recorded there, so the caller must get them from the primary.
// startedAt is this node's start time.
func reportedDatabaseStatus(d *database.Database, r archiver.Report, p archiver.Policy, startedAt,
	now time.Time) (api.ArchiveDatabase, api.ArchiveState) {
	db := api.ArchiveDatabase{Name: d.Name}
	visible, _ := d.Progress.Position()
	if r.TXID == 0 {
		return db, api.ArchiveOK
	}
	db.TXID, db.At = r.TXID.String(), r.Time.UTC().Format(time.RFC3339Nano)
	setProofs(&db, r.Proven, r.Tested)
	if err := r.Expired(p, startedAt, now); err != nil {
		db.Error = err.Error()
		return db, api.ArchiveFailing
	}
	if visible.TXID > r.TXID {
		db.Backlog = uint64(visible.TXID - r.TXID)
		if since := d.Progress.AheadOfFor(r.TXID, now); since > 3*(p.Segment+p.Progress)+lagThreshold {
			return db, api.ArchiveLagging
		}
	}
	return db, api.ArchiveOK
}

// ArchivedTXIDs returns a function that reports up to which commit all destinations have a database. Without an
// archive, no commit is missing.
func (a *Archives) ArchivedTXIDs() func(db string) walstream.TXID {
	if a.Config.Archive == "" {
		return func(string) walstream.TXID { return math.MaxInt64 }
	}
	reports := a.reports()
	return func(db string) walstream.TXID {
		txid := walstream.TXID(math.MaxInt64)
		for place := range a.destinations {
			txid = min(txid, a.report(reports, db, place).TXID)
		}
		return txid
	}
}

// uploaded returns the last commit that this primary has archived in a destination, or 0 on another node. The reports
// in Raft are several seconds older.
func (a *Archives) uploaded(db string, place int) walstream.TXID {
	if session := a.Role.Session(); session != nil && session.Archiver != nil {
		return session.Archiver.At(place).Status(db).TXID
	}
	return 0
}

// CountEarlyDrops updates a metric and logs a warning when the transaction log reaches its size limit and drops
// unarchived commits. Without an archive, dropping old commits is routine.
func (a *Archives) CountEarlyDrops(d txlog.Dropped) {
	if !d.Early || len(a.destinations) == 0 {
		return
	}
	from, reports := d.From.TXID, a.reports()
	// Do not count dropped commits that some archive destination already has.
	for place := range a.destinations {
		from = max(from, a.report(reports, d.Database, place).TXID, a.uploaded(d.Database, place))
		// A follower's log matters to the archive only while the primary has trouble archiving.
		v := a.primaryVerdicts.Load().forDestination(a.Config.Archives(), place, a.Cluster.State().Primary, time.Now())
		if v.State == api.ArchiveOK {
			return
		}
	}
	if d.To.TXID <= from {
		return
	}
	a.Metrics.EarlyDrops.Add(float64(d.To.TXID - from))
	a.Logger.Warn("the log's size limit dropped unarchived commits, leaving a gap in point-in-time recovery; "+
		"raise --log-bytes, or free disk space",
		"database", d.Database, "commits", uint64(d.To.TXID-from), "bound", a.Config.LogBytes)
}
