// Command libsql is a test application that accesses a node's database through GORM and libSQL's Go client.
//
//	libsql URL TOKEN
//
// It exits with status 0 if all ORM operations return the expected results.
package main

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"log"
	"os"
	"time"

	"github.com/tursodatabase/libsql-client-go/libsql"
	"golang.org/x/sync/errgroup"
	"gorm.io/driver/sqlite"
	"gorm.io/gorm"
	"gorm.io/gorm/clause"
	"gorm.io/gorm/logger"
)

// User is a GORM model with the column types that applications typically use.
type User struct {
	ID       uint
	Name     string `gorm:"uniqueIndex"`
	Born     *time.Time
	Score    float64
	Picture  []byte
	Orders   []Order
	Created  time.Time `gorm:"autoCreateTime"`
	Deleted  gorm.DeletedAt
	Settings map[string]string `gorm:"serializer:json"`
}

// Order belongs to a user.
type Order struct {
	ID     uint
	UserID uint
	Amount int64
}

func main() {
	if len(os.Args) != 3 {
		log.Fatal("want: libsql URL TOKEN")
	}
	if err := run(os.Args[1], os.Args[2]); err != nil {
		log.Fatal(err)
	}
}

func run(url, token string) error {
	connector, err := libsql.NewConnector(url, libsql.WithAuthToken(token))
	if err != nil {
		return err
	}
	pool := sql.OpenDB(connector)
	defer pool.Close()
	db, err := gorm.Open(sqlite.Dialector{Conn: pool}, &gorm.Config{Logger: logger.Default.LogMode(logger.Silent)})
	if err != nil {
		return fmt.Errorf("open: %w", err)
	}
	for _, step := range []struct {
		name string
		do   func(*gorm.DB) error
	}{{"migrate", migrate}, {"create", create}, {"change", change}, {"transaction", transaction}, {"delete", remove},
		{"migrate again", migrate}} {
		if err := step.do(db); err != nil {
			return fmt.Errorf("%s: %w", step.name, err)
		}
	}
	return nil
}

func migrate(db *gorm.DB) error { return db.AutoMigrate(&User{}, &Order{}) }

var born = time.Date(1815, 12, 10, 11, 12, 13, 0, time.UTC)

func create(db *gorm.DB) error {
	ada := User{Name: "Ada", Born: &born, Score: 0.1, Picture: []byte{0, 255}, Settings: map[string]string{"a": "b"},
		Orders: []Order{{Amount: 1 << 60}, {Amount: 2}}}
	if err := db.Create(&ada).Error; err != nil {
		return err
	}
	var got User
	if err := db.Preload("Orders").First(&got, "name = ?", "Ada").Error; err != nil {
		return err
	}
	if got.ID != ada.ID || got.Born == nil || !got.Born.Equal(born) || got.Score != 0.1 ||
		string(got.Picture) != "\x00\xff" || got.Settings["a"] != "b" ||
		len(got.Orders) != 2 || got.Orders[0].Amount != 1<<60 || time.Since(got.Created) > time.Hour {
		return fmt.Errorf("stored %+v, read %+v", ada, got)
	}
	if err := db.Create(&User{Name: "Ada"}).Error; err == nil {
		return errors.New("two users have one name")
	}
	var writers errgroup.Group // concurrent writers contend for the write lock
	for w := range 4 {
		many := make([]User, 25)
		for i := range many {
			many[i].Name = fmt.Sprint("user ", w, " ", i)
		}
		writers.Go(func() error { return db.CreateInBatches(many, 10).Error })
	}
	return writers.Wait()
}

func change(db *gorm.DB) error {
	if err := db.Model(&User{}).Where("name = ?",
		"Ada").Updates(map[string]any{"score": gorm.Expr("score * ?", 10)}).Error; err != nil {
		return err
	}
	again := User{Name: "Ada", Score: 7}
	if err := db.Clauses(clause.OnConflict{Columns: []clause.Column{{Name: "name"}},
		DoUpdates: clause.AssignmentColumns([]string{"score"})}).Create(&again).Error; err != nil {
		return err
	}
	var sum float64
	if err := db.Model(&User{}).Select("sum(score)").Scan(&sum).Error; err != nil || sum != 7 {
		return fmt.Errorf("the sum of scores is %v, %w", sum, err)
	}
	return nil
}

func transaction(db *gorm.DB) error {
	ctx, cancel := context.WithTimeout(context.Background(), 30*time.Second)
	defer cancel()
	undone := errors.New("undone")
	err := db.WithContext(ctx).Transaction(func(tx *gorm.DB) error {
		if err := tx.Where("1 = 1").Delete(&Order{}).Error; err != nil {
			return err
		}
		return undone
	})
	var orders int64
	if err := errors.Join(db.Model(&Order{}).Count(&orders).Error); err != nil || orders != 2 {
		return fmt.Errorf("%d orders are left, %w", orders, err)
	}
	if !errors.Is(err, undone) {
		return err
	}
	return db.Transaction(func(tx *gorm.DB) error {
		if err := tx.Create(&Order{UserID: 1, Amount: 3}).Error; err != nil {
			return err
		}
		if err := tx.Transaction(func(inner *gorm.DB) error { // A nested transaction uses a savepoint.
			return errors.Join(inner.Create(&Order{UserID: 1, Amount: 4}).Error, undone)
		}); !errors.Is(err, undone) {
			return err
		}
		return tx.Model(&Order{}).Count(&orders).Error
	})
}

func remove(db *gorm.DB) error {
	if err := db.Where("name LIKE ?", "user %").Delete(&User{}).Error; err != nil {
		return err
	}
	var users, all, orders int64
	err := errors.Join(db.Model(&User{}).Count(&users).Error, db.Unscoped().Model(&User{}).Count(&all).Error,
		db.Model(&Order{}).Count(&orders).Error)
	if err != nil || users != 1 || all != 101 || orders != 3 {
		return fmt.Errorf("%d users of %d are left, %d orders, %w", users, all, orders, err)
	}
	return nil
}
