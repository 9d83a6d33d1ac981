package sqldiff

import (
	"database/sql"
	"os/exec"
	"regexp"
	"strings"
	"testing"
)

const (
	accounts = `CREATE TABLE accounts(id INTEGER PRIMARY KEY, balance, owner TEXT COLLATE NOCASE UNIQUE);
		INSERT INTO accounts VALUES(1, 100, 'ann'), (2, 100, 'bob'), (3, 1.1 + 2.2, 'cy');`
	// searchIndex uses FTS4, because the driver has that without build tags.
	searchIndex = `CREATE VIRTUAL TABLE search USING fts4(owner);
		CREATE TRIGGER added AFTER INSERT ON accounts BEGIN INSERT INTO search VALUES(new.owner); END;
		CREATE TRIGGER edited AFTER UPDATE ON accounts BEGIN INSERT INTO search VALUES(new.owner); END;`
	transfer = `UPDATE accounts SET balance = 70 WHERE id = 1; UPDATE accounts SET balance = 130 WHERE id = 2;
		DELETE FROM accounts WHERE id = 3; INSERT INTO accounts VALUES(4, 0, 'di')`
	balances = "SELECT group_concat(id || ':' || CAST(balance AS INTEGER), ' ') FROM accounts"
)

// clients are the ways to apply a script.
var clients = map[string]func(path, script string) error{
	"shell that continues after errors": func(path, script string) error {
		cmd := exec.Command("sqlite3", "-cmd", "PRAGMA synchronous=OFF", path)
		cmd.Stdin = strings.NewReader(script)
		return cmd.Run()
	},
	"driver": func(path, script string) error {
		db, err := sql.Open("sqlite3", URI(path, "_synchronous=0"))
		if err != nil {
			return err
		}
		defer db.Close()
		_, err = db.Exec(script)
		return err
	},
}

func wantRejected(t *testing.T, path, script string) {
	t.Helper()
	before := sqlite(t, path, ".dump")
	for name, apply := range clients {
		if apply(path, script) == nil {
			t.Errorf("%s: the script succeeded, want an error:\n%s", name, script)
		}
		if after := sqlite(t, path, ".dump"); after != before {
			t.Fatalf("%s: the database changed from\n%s\nto\n%s", name, before, after)
		}
	}
}

func TestScriptChangesNothingAfterACompetingWrite(t *testing.T) {
	for name, meanwhile := range map[string]string{
		"updated row":  "UPDATE accounts SET balance = 105 WHERE id = 2",
		"deleted row":  "DELETE FROM accounts WHERE id = 2",
		"long float":   "UPDATE accounts SET balance = 3.3 WHERE id = 3",
		"case of text": "UPDATE accounts SET owner = 'Cy' WHERE id = 3",
		"key":          "INSERT INTO accounts VALUES(4, 0, 'ed')",
		"unique value": "INSERT INTO accounts VALUES(5, 0, 'di')",
		"new column":   "ALTER TABLE accounts ADD note",
		"new trigger":  "CREATE TRIGGER later AFTER UPDATE ON Accounts BEGIN SELECT 1; END",
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			now, script, _ := threeWayDiff(t, accounts+searchIndex, transfer, "")
			sqlite(t, now, meanwhile)
			wantRejected(t, now, script)
		})
	}
}

func TestReviewedScriptAppliesOnce(t *testing.T) {
	for name, c := range map[string]struct{ remove, want string }{
		"unedited":             {`^$`, "1:70 2:130 4:0"},
		"first statement":      {`DELETE FROM "accounts".*`, "1:70 2:130 3:3 4:0"},
		"two statements":       {`UPDATE "accounts".*`, "1:100 2:100 4:0"},
		"statement and record": {`INSERT INTO "accounts".*\n.*`, "1:70 2:130"},
	} {
		for client, apply := range clients {
			t.Run(name+"/"+client, func(t *testing.T) {
				t.Parallel()
				now, script, _ := threeWayDiff(t, accounts+searchIndex, transfer, "")
				script = regexp.MustCompile(c.remove).ReplaceAllString(script, "")
				sqlite(t, now, "UPDATE accounts SET owner = 'anne' WHERE id = 1; CREATE TABLE unrelated(v)")
				if err := apply(now, script); err != nil {
					t.Fatalf("%v in\n%s", err, script)
				}
				if got := sqlite(t, now, balances); got != c.want {
					t.Errorf("balances = %s, want %s", got, c.want)
				}
				wantRejected(t, now, script)
			})
		}
	}
}

func TestUncommentedStatementIsPartOfTheTransaction(t *testing.T) {
	t.Parallel()
	now, script, _ := threeWayDiff(t, accounts, transfer, "DELETE FROM accounts WHERE id = 2")
	script = strings.Replace(script, "-- changed in quarantine, but deleted since: ", "", 1)
	sqlite(t, now, "UPDATE accounts SET balance = 105 WHERE id = 1")
	wantRejected(t, now, script)
	sqlite(t, now, "UPDATE accounts SET balance = 100 WHERE id = 1")
	if got, want := sqlite(t, now, script+balances), "1:70 2:130 4:0"; got != want {
		t.Errorf("balances = %s, want %s", got, want)
	}
}

func TestActiveTriggerIsNoCompetingWrite(t *testing.T) {
	t.Parallel()
	now, script, _ := threeWayDiff(t, accounts+searchIndex+`CREATE TABLE cards(account, pin); INSERT INTO cards VALUES(3, 1);
		CREATE TRIGGER closed AFTER DELETE ON accounts BEGIN
			DELETE FROM search WHERE owner = old.owner; DELETE FROM cards WHERE account = old.id; END`, transfer, "")
	sqlite(t, now, "UPDATE cards SET pin = 2")
	wantRejected(t, now, script)
	sqlite(t, now, "UPDATE cards SET pin = 1")
	if got := sqlite(t, now, script+"SELECT count(*) FROM cards"); got != "0" {
		t.Errorf("%s cards remain, want 0", got)
	}
}

// Half of a UTF-16 surrogate pair has no literal.
func TestUnmatchableRowIsAConflict(t *testing.T) {
	t.Parallel()
	now, script, report := threeWayDiff(t, "PRAGMA encoding='UTF-16le';"+accounts+
		"UPDATE accounts SET owner = CAST(X'00D8' AS TEXT) WHERE id = 3", transfer, "")
	if got, want := sqlite(t, now, script+balances), "1:70 2:130 3:3 4:0"; got != want {
		t.Errorf("balances = %s, want %s", got, want)
	}
	if got := report.Tables[0].Conflicts; got != 1 {
		t.Errorf("%d conflicts, want 1", got)
	}
}

func TestScriptWarnsIfItOmitsRows(t *testing.T) {
	t.Parallel()
	check := func(name, script string, want bool) {
		if got := strings.Contains(script, "may be partial"); got != want {
			t.Errorf("%s: warns = %t, want %t:\n%s", name, got, want, script)
		}
	}
	for later, want := range map[string]bool{
		"INSERT INTO accounts VALUES(5, 0, 'ed')":      false,
		"INSERT INTO accounts VALUES(5, 0, 'di')":      true,
		"UPDATE accounts SET balance = 0 WHERE id = 2": true,
	} {
		_, script, _ := threeWayDiff(t, accounts, transfer, later)
		check(later, script, want)
	}
	kept, now := pair(t, accounts, transfer, "")
	report, script := compare(t, kept, now, 1)
	check("limit", script, true)
	check("unknown branch point", *compareFrom(t, "", kept, now, &report), true)
}

func TestScriptNamesTheValuesThatAnActiveTriggerWrites(t *testing.T) {
	t.Parallel()
	_, script, _ := threeWayDiff(t, accounts+searchIndex+`CREATE TRIGGER bonus AFTER INSERT ON accounts BEGIN
		INSERT INTO search VALUES('new'); UPDATE accounts SET balance = balance + 5 WHERE id = new.id; END`, transfer, "")
	if want := regexp.MustCompile(`WARNING: Trigger "bonus".*\n--.*check "accounts"."balance"`); !want.MatchString(script) {
		t.Errorf("the script does not match %s:\n%s", want, script)
	}
}

func TestSuspendedTriggersKeepTheirOrder(t *testing.T) {
	t.Parallel()
	now, script, _ := threeWayDiff(t, accounts+`CREATE TRIGGER z AFTER INSERT ON accounts BEGIN SELECT 1; END;
		CREATE TRIGGER a AFTER INSERT ON accounts BEGIN SELECT 2; END`, transfer, "")
	if got := sqlite(t, now, script+"SELECT group_concat(name) FROM sqlite_schema WHERE type = 'trigger'"); got != "z,a" {
		t.Errorf("the triggers are %s, want z,a", got)
	}
}
