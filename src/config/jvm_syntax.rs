//! Which words are options of a JVM. A word that is none is usually a system property that quotes,
//! a space or a pasted character have mangled. Pure. Java: the launcher's `java.c`, and HotSpot's
//! `arguments.cpp`.

/// Options whose value may be the next word. `-name` is one of Kafka's launcher.
const WITH_VALUE: &str = "-cp -classpath --class-path -p --module-path --upgrade-module-path \
    --add-modules --limit-modules --add-reads --add-exports --add-opens --patch-module \
    --enable-native-access -name";

/// The other options, without `-D` and `-X`. `-loggc` and `-daemon` are those of Kafka's launcher.
const OTHERS: &str = "-server -client -zero -minimal -dcevm -jamvm -cacao -d32 -d64 -agentlib \
    -agentpath -javaagent -verbose -verbosegc -ea -da -esa -dsa -enableassertions \
    -disableassertions -enablesystemassertions -disablesystemassertions -showversion \
    --show-version --show-module-resolution -splash -debug -noclassgc -verify -verifyremote \
    -noverify --enable-preview --disable-@files --finalization --illegal-access \
    --illegal-native-access --sun-misc-unsafe-memory-access --enable-final-field-mutation \
    --illegal-final-field-mutation -loggc -daemon";

/// Options that a size follows directly.
const SIZES: [&str; 7] = ["-Xmx", "-Xms", "-Xmn", "-Xss", "-mx", "-ms", "-ss"];

/// Whether the next word is this option's value.
pub(super) fn takes_value(word: &str) -> bool {
    WITH_VALUE.split(' ').any(|option| option == word)
}

/// The names after `-X` and `-XX:` differ between JVMs, so only their form is checked.
pub(super) fn is_option(word: &str) -> bool {
    // A JVM accepts some options that have swallowed the next one, but that property is lost too.
    if word.rfind("-Dzookeeper.").is_some_and(|at| at > 0) {
        return false;
    }
    if let Some(size) = SIZES.iter().find_map(|name| word.strip_prefix(name))
        && size.starts_with(|c: char| c.is_ascii_digit())
    {
        let digits = size.strip_suffix(|c| "kKmMgGtT".contains(c)).unwrap_or(size);
        return digits.bytes().all(|byte| byte.is_ascii_digit());
    }
    if let Some(flag) = word.strip_prefix("-XX:") {
        let name = flag.strip_prefix(['+', '-']).or(flag.split(['=', ':']).next());
        return name.unwrap_or_default().chars().all(|c| c.is_ascii_alphanumeric() || c == '_');
    }
    let name = word.split(['=', ':']).next().unwrap_or_default();
    word.starts_with("-D")
        || name.starts_with("-X") && name.is_ascii() && !name.contains("-D")
        || WITH_VALUE.split(' ').chain(OTHERS.split(' ')).any(|option| option == name)
}
