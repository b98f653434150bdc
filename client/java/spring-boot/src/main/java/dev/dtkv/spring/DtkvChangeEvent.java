package dev.dtkv.spring;

import java.util.Set;

/**
 * Published after the properties of an import have changed. The environment has the new values by then, also those of
 * other imports that the same write has changed; each of these has an event of its own.
 *
 * @param source the import
 * @param names the properties that were added, changed or removed
 */
public record DtkvChangeEvent(DtkvPropertySource source, Set<String> names) {}
