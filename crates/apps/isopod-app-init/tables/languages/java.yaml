- {file: 'system\.properties', match: 'java\.runtime\.version\s*=\s*(?:1\.)?(\d+)', as: minimum}
- {file: '\.java-version|\.sdkmanrc', match: '(?m)^(?:java=)?(?:1\.)?(\d+)', as: minimum}
- {file: 'pom\.xml', match: '<(?:java\.version|(?:maven\.compiler\.)?(?:release|target))>(?:1\.)?(\d+)<', as: minimum}
- {file: 'build\.gradle(?:\.kts)?', match: '(?:JavaLanguageVersion\.of\(|jvmToolchain\(|VERSION_(?:1_)?|sourceCompatibility\s*=\s*.?(?:1\.)?)(\d+)', as: minimum}
# Only the long-term releases have maintained images.
- {if: .minimum, text: '>={{.minimum}}', choose: {version: ['8', '11', '17', '21', '25']}}
- {set: {version: '21'}, add: {ignored: target build .gradle}}

- {file: 'pom\.xml', set: {manager: maven, output: target, libraries: target}}
- {file: gradlew, set: {gradle: sh gradlew}}
- {set: {manager: gradle, output: build, libraries: build/libs}}

- {uses: 'spring-boot.*', mark: spring}
- {uses: 'quarkus-.*', mark: quarkus}
# A project with an embedded database chooses another by a profile, which only its author knows.
- {uses: sqlite-jdbc, mark: unknown_sqlite}
- {uses: 'h2|hsqldb|derby', mark: embedded}
- {uses: 'postgresql|quarkus-jdbc-postgresql', if: not .embedded, mark: postgres}
- {uses: 'mysql-connector-j(?:ava)?|quarkus-jdbc-mysql', if: not .embedded, mark: mysql}
- {uses: mariadb-java-client, if: not .embedded, mark: mariadb}
- {uses: 'spring-boot-starter-data-mongodb.*', mark: mongo}
- {uses: 'spring-boot-starter-data-redis.*|jedis|lettuce-core', mark: redis}
- if: and .embedded (not .postgres) (not .mysql)
  note: 'each release empties an embedded database: to keep data, run `isopod init --add postgres` and choose its profile'

- {if: .quarkus, set: {web: 'java -jar {{.output}}/quarkus-app/quarkus-run.jar'}}
- {if: .commands, mark: keeps_layout}
- {uses: '(?:micronaut|ktor-server|javalin|spark-core|vertx|dropwizard|helidon|jooby).*', mark: has_server}
- {if: or .spring .has_server, set: {web: java -jar app.jar}}
- {if: not .own_dockerfile, set: {port: '8080'}}
