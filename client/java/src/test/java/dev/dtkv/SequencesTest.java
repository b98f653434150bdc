package dev.dtkv;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;

import com.google.protobuf.ByteString;
import java.util.stream.IntStream;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;

@Timeout(120)
class SequencesTest {
  private final Sequences sequences = new Sequences(ByteString.EMPTY);

  @Test
  void acknowledgesOnlyBelowTheOldestOpenWrite() {
    IntStream.range(0, 3).forEach(write -> sequences.take(0));
    sequences.release(2);
    assertEquals(1, sequences.session(3, false).getAcknowledgedBelow());
    sequences.release(1);
    assertEquals(3, sequences.session(3, false).getAcknowledgedBelow());
  }

  @Test
  void laterWritesWaitBeforeTheyDisplaceAnAnswer() {
    sequences.take(0);
    IntStream.range(1, Sequences.WINDOW).forEach(write -> sequences.release(sequences.take(0).join()));
    assertThrows(DidNotHappenException.class, () -> Tasks.await(sequences.take(1)));
    var waiting = sequences.take(600_000);
    assertFalse(waiting.isDone());
    sequences.release(1);
    assertEquals(Sequences.WINDOW + 1, Tasks.await(waiting));
  }
}
