package metrics

import (
	"slices"

	"github.com/lsnode/lsnode/node/api"
)

// describeSettings creates the gauges for settings that differ between nodes, and for the archive's retention.
func (c *statusCollector) describeSettings(d describer) {
	c.settingDiffers = d("setting_differs",
		"1 if a setting that must agree on all nodes differs on the named node; 0 is reported for this node only.",
		"setting", "node")
	c.retention = d("archive_retention_seconds", "Retention in force in the archive.")
	c.expiryBlocked = d("archive_expiry_blocked",
		"1 while old archive objects do not expire or cannot be deleted; see lsnode status for the reason.")
}

func (c *statusCollector) collectSettings(st api.Status, set gauges) {
	r := st.Archive.Retention
	if r != nil && r.Seconds > 0 {
		set(c.retention, r.Seconds)
	}
	warned := slices.ContainsFunc(st.Archive.Databases, func(db api.ArchiveDatabase) bool { return db.Warning != "" })
	set(c.expiryBlocked, boolToFloat(warned || r != nil && r.Held))
	if st.Settings == nil {
		return
	}
	differs := map[[2]string]bool{}
	for _, setting := range st.Settings.Compared {
		differs[[2]string{setting, st.Node}] = false
	}
	for _, d := range st.Settings.Differences {
		for _, node := range d.Nodes {
			differs[[2]string{d.Setting, node}] = true
		}
	}
	for labels, value := range differs {
		set(c.settingDiffers, boolToFloat(value), labels[:]...)
	}
}
