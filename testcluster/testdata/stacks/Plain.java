import java.sql.Connection;
import java.sql.SQLException;
import java.sql.Statement;

public class Plain {
	static void run(Connection db, String sql) throws SQLException {
		try (Statement s = db.createStatement()) {
			s.execute(sql);
		}
	}

	static boolean unconfirmed(Connection db) throws SQLException {
		try (Statement s = db.createStatement()) {
			return s.executeQuery("SELECT lsnode_error()").getString(1) != null;
		}
	}

	static void transaction(Connection db, String sql) throws SQLException {
		db.setAutoCommit(false);
		try {
			run(db, "SELECT count(*) FROM item");
			run(db, sql);
		} catch (SQLException e) {
			db.rollback();
			db.setAutoCommit(true);
			throw e;
		}
		try {
			db.commit();
		} finally {
			try {
				db.setAutoCommit(true);
			} catch (SQLException e) {
				db.setAutoCommit(true); // the first call fails after an unconfirmed commit
			}
		}
	}

	static String answer(Connection db, String line) throws SQLException {
		try {
			if (line.startsWith("transaction ")) {
				transaction(db, line.substring("transaction ".length()));
			} else {
				run(db, line);
			}
		} catch (SQLException e) {
			if ((e.getErrorCode() & 0xff) == 8) {
				return "readonly";
			}
			return unconfirmed(db) ? "unconfirmed" : e.toString();
		}
		return "ok";
	}

	static Connection plain() throws SQLException {
		// SNIPPET java 0
		return db;
	}

	static javax.sql.DataSource pooled() {
		// SNIPPET java 1
		return pool;
	}

	public static void main(String[] args) throws Exception {
		boolean pooled = args.length > 0;
		Connection plain = pooled ? null : plain();
		javax.sql.DataSource pool = pooled ? pooled() : null;
		System.out.println("ready");
		java.io.BufferedReader in = new java.io.BufferedReader(new java.io.InputStreamReader(System.in));
		for (String line; (line = in.readLine()) != null;) {
			if (!pooled) {
				System.out.println(answer(plain, line));
				continue;
			}
			try (Connection db = pool.getConnection()) {
				System.out.println(answer(db, line));
			}
		}
	}
}
