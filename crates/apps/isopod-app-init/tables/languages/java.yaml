- {file: 'system\.properties', match: 'java\.runtime\.version\s*=\s*(?:1\.)?(\d+)', as: minimum}
- {file: '\.java-version|\.sdkmanrc', match: '(?m)^(?:java=)?(?:1\.)?(\d+)', as: minimum}
- {file: 'pom\.xml', match: '<(?:java\.version|(?:maven\.compiler\.)?(?:release|target|source))>(?:1\.)?(\d+)<', as: minimum}
- {file: 'build\.gradle(?:\.kts)?', match: '(?:JavaLanguageVersion\.of\(|jvmToolchain\(|VERSION_(?:1_)?|sourceCompatibility\s*=\s*.?(?:1\.)?)(\d+)', as: minimum}
- {file: 'pom\.xml', match: 'spring-boot-starter-parent</artifactId>\s*<version>[12]\.', set: {minimum: '8'}}
- {file: 'pom\.xml', match: 'spring-boot-starter-parent</artifactId>\s*<version>3\.[01]\.', set: {minimum: '17'}}
- {file: 'pom\.xml', match: '<packaging>war<', mark: is_war}
- {file: 'pom\.xml', match: 'jakarta\.(?:servlet|platform)', mark: jakarta}
- {if: and .is_war (not .jakarta), set: {minimum: '8'}}
# Maven's `source` limits only the syntax, so the code may call a later JDK's methods.
- if: eq .minimum "6" "7" "8"
  source: '.*\.java'
  match: '\.isBlank\(\)|\b(?:List|Map|Path|Set)\.of\(|\bFiles\.(?:read|write)String\(|import java\.net\.http\.'
  replace: {minimum: '11'}
# Lombok fails on each JDK that is newer than itself.
- {if: eq .minimum "18" "19" "20" "22" "23" "24", uses: lombok, set: {version: '{{.minimum}}'}}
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
- {file: 'src/main/resources/application\.(?:properties|ya?ml)', match: '(?m)^(?:spring\.datasource\.url\s*=| +url:)\s*jdbc:(?:mysql|mariadb|postgresql):', replace: {embedded: ''}}
- {file: 'pom\.xml', match: 'mysql-connector-java</artifactId>\s*<version>5\.|spring-boot-starter-parent</artifactId>\s*<version>(?:1\.|2\.0\.)', mark: old_mysql_driver}
- {uses: 'postgresql|quarkus-jdbc-postgresql', if: not .embedded, mark: postgres}
- {uses: 'mysql-connector-j(?:ava)?|quarkus-jdbc-mysql', if: not .embedded, mark: mysql}
- {uses: mariadb-java-client, if: not .embedded, mark: mariadb}
- {uses: 'spring-boot-starter-data-mongodb.*', mark: mongo}
- {uses: 'spring-boot-starter-data-redis.*|jedis|lettuce-core', mark: redis}
- if: and .embedded (not .postgres) (not .mysql)
  note: 'each release empties an embedded database: to keep data, run `isopod init --add postgres` and choose its profile'

- {if: .quarkus, set: {web: 'java -jar {{.output}}/quarkus-app/quarkus-run.jar'}}
- {if: .commands, mark: keeps_layout}
- {uses: '(?:micronaut|ktor-server|javalin|spark-core|vertx|dropwizard|helidon|jooby|jetty-(?:server|servlet|webapp)|tomcat-embed|undertow).*', mark: has_server}
- {if: and .is_war (not (or .spring .web)), set: {tomcat: '{{if not .jakarta}}9{{else if eq .version "11"}}10.1{{else}}11{{end}}', web: catalina.sh run}}
- {if: and .tomcat .jakarta (eq .version "8"), replace: {version: '17'}}
# Only a plugin makes an archive that runs, and the classes run without.
- if: and .has_server (eq .manager "maven") (not (or .spring .web))
  source: 'src/main/java/([\w/]+)\.java'
  match: 'static void main\s*\('
  mark: keeps_layout
  set: {web: 'java -cp target/classes:target/dependency/* {{module .it}}', goals: ' dependency:copy-dependencies -DincludeScope=runtime'}
- {file: '(?:[\w-]+/)?pom\.xml', match: spring-boot-maven-plugin, mark: repackages}
- {if: and .spring (not .repackages), set: {goals: ' spring-boot:repackage'}}
# The build has no .git.
- {file: 'pom\.xml', match: git-commit-id, replace: {goals: '{{.goals}} -Dmaven.gitcommitid.skip'}}
- {if: or .spring .has_server, set: {web: java -jar app.jar}}
# Only a WAR includes these pages, and Spring Boot also finds them below its directory.
- {if: and .spring (not .is_war), file: 'src/main/webapp/.*\.jsp', mark: has_webapp}
# The author runs the program in its checkout, where these paths exist.
- {source: 'src/main/.*', match: '(?m)^[^#\n]*["'':= ](?:\./)?src/main/resources', mark: reads_resources}

- {if: not (or .spring .quarkus .tomcat .reads_port .own_dockerfile), mark: guessed_port}
- {if: .guessed_port, source: '.*\.(?:java|kt)', match: '\b(?:port|setPort|start|listen|Server|InetSocketAddress)\((\d{4})\b', as: port}
- {if: .guessed_port, uses: spark-core, set: {port: '4567'}}
- {set: {usual_port: '8080'}}
